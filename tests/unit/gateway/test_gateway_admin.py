"""Requests of admin clients, as conversations between a client, the rules and a broker."""

import pytest
from kafka.protocol.admin import configs, topics, transactions
from kafka.protocol.admin.cluster import DescribeClusterRequest, DescribeClusterResponse

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Held
from clusterlink_engine.model.producer_ids import virtual_id, written_id
from clusterlink_engine.wire.error_codes import Code
from tests.support.gateway import ACTIVE, SHOWN, Talk, orders, route_with


@pytest.mark.parametrize(
    ("kind", "version"),
    [(configs.AlterConfigsRequest, 2), (topics.CreateTopicsRequest, 7), (topics.DeleteTopicsRequest, 6)],
)
def test_a_change_is_held_as_a_write(kind, version):
    route = route_with("HOLDING")
    talk = Talk(route, kind(), version)
    route.follow(orders())
    assert talk.wake().step.kind is Held.WRITES


def test_a_topic_is_deleted_by_the_id_that_clients_know():
    asked, kind = topics.DeleteTopicsRequest, topics.DeleteTopicsResponse
    talk = Talk(route_with(), asked(topics=[asked.DeleteTopicState(name=None, topic_id=SHOWN)]), 6)
    assert talk.sent.topics[0].topic_id == ACTIVE
    talk.respond(kind(responses=[kind.DeletableTopicResult(name="t", topic_id=ACTIVE)]))
    assert talk.got(kind).responses[0].topic_id == SHOWN


@pytest.mark.parametrize(("endpoint_type", "hosts"), [(1, ["gateway"]), (2, [])], ids=["brokers", "controllers"])
def test_a_described_cluster_lists_only_brokers(endpoint_type, hosts):
    kind = DescribeClusterResponse
    brokers = [kind.DescribeClusterBroker(broker_id=1, host="real", port=1)]
    talk = Talk(route_with(), DescribeClusterRequest(endpoint_type=endpoint_type), 2)
    got = talk.respond(kind(endpoint_type=endpoint_type, cluster_id="second", brokers=brokers)).got(kind)
    assert (got.endpoint_type, [broker.host for broker in got.brokers]) == (endpoint_type, hosts)


@pytest.mark.parametrize(
    ("real", "shown"), [(5, virtual_id(5, 2)), (written_id(virtual_id(5, 1), 2), virtual_id(5, 1)), (-1, -1)]
)
def test_a_described_producer_has_the_id_that_its_client_knows(real, shown):
    kind = transactions.DescribeProducersResponse
    partition = kind.TopicResponse.PartitionResponse
    producers = [partition.ProducerState(producer_id=real)]
    response = kind(topics=[kind.TopicResponse(name="t", partitions=[partition(active_producers=producers)])])
    got = Talk(route_with(), transactions.DescribeProducersRequest(), 0).respond(response).got(kind)
    assert got.topics[0].partitions[0].active_producers[0].producer_id == shown


def test_transactions_are_found_by_the_producer_id_that_is_shown():
    asked = transactions.ListTransactionsRequest(producer_id_filters=[virtual_id(5, 2), virtual_id(6, 2)])
    assert Talk(route_with(), asked, 1).sent.producer_id_filters == [5, 6]


def test_a_former_broker_has_the_settings_of_the_broker_that_its_port_leads_to():
    asked, kind = configs.DescribeConfigsRequest, configs.DescribeConfigsResponse
    route = route_with()
    route.active_brokers.update({1: ("a", 1), 2: ("b", 1)})
    resources = [asked.DescribeConfigsResource(resource_type=4, resource_name="7", configuration_keys=None)]
    talk = Talk(route, asked(resources=resources), 4, Client("", broker_id=7))
    for name, error in (("1", Code.INVALID_REQUEST), ("2", Code.NONE)):
        assert talk.sent.resources[0].resource_name == name
        talk.respond(kind(results=[kind.DescribeConfigsResult(error_code=error, resource_type=4, resource_name=name)]))
    assert [(result.resource_name, result.error_code) for result in talk.got(kind).results] == [("7", 0)]
