"""The promote and failover of one mirror topic by the released methods, as another client of the engine sends them."""

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient


def stop_mirror_topic(
    client: EngineClient, name: str, link: str, stop: int, *, seconds: float, options: v1.StopOptions | None = None
) -> v1.MirrorTopic:
    if stop == v1.MIRROR_TOPIC_STOP_PROMOTE:
        promote = v1.PromoteMirrorTopicRequest(name=name, link=link, options=options)
        return client._call_for_topic(promote, f"promote the mirror topic {name}", seconds)
    failover = v1.FailoverMirrorTopicRequest(name=name, link=link)
    return client._call_for_topic(failover, f"fail over the mirror topic {name}", seconds)
