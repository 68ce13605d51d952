"""What the engine keeps of the metadata that a broker reports."""

from kafka.protocol.metadata.metadata import MetadataResponse

from clusterlink_engine.wire.metadata import metadata_of

_Topic = MetadataResponse.MetadataResponseTopic


def test_topics_that_were_not_requested_are_dropped() -> None:
    """A hostile cluster could fill the memory with them."""
    topics = [_Topic(name=name, error_code=0, partitions=[]) for name in ("orders", "invented", "payments")]
    response = MetadataResponse(brokers=[], topics=topics, cluster_id="remote")
    assert metadata_of(response, wanted={"orders", "payments", "missing"}).topics.keys() == {"orders", "payments"}
