"""Settings of groups (KIP-848, KIP-932), such as `share.auto.offset.reset`. Any broker can process these requests."""

from collections.abc import Collection, Mapping
from typing import Any

from kafka.protocol.admin import IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse

from clusterlink_engine.admin.brokers import described
from clusterlink_engine.admin.consumer_groups import chunks
from clusterlink_engine.admin.destruction import DELETE, INCREMENTAL_ALTER_CONFIGS, SET, Changes
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.base.printable import quoted_name
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.protocol.messages import ConsumerGroupDescribeRequest

_GROUP = 32  # Resource type.
_OWN = 8  # Source of a setting that belongs to the group itself: DYNAMIC_GROUP_CONFIG.


async def has_group_settings(cluster: Cluster) -> bool:
    """Return whether a cluster may have settings of groups. They came with the consumer protocol of KIP-848.

    Raises:
        KafkaError: No broker could be reached.
    """
    return await cluster.offers(-1, ConsumerGroupDescribeRequest.API_KEY)


async def own_settings(cluster: Cluster, groups: Collection[str]) -> tuple[dict[str, dict[str, str]], dict[str, int]]:
    """Return the settings of groups without defaults, and Kafka's error code for each rejected group.

    Raises:
        KafkaError: The request failed.
    """
    found: dict[str, dict[str, str]] = {}
    errors: dict[str, int] = {}
    for some in chunks(groups):
        for name, (code, settings) in (await described(cluster, -1, _GROUP, some, use=_own_of)).items():
            if name in some and code:
                errors[name] = code
            elif name in some:
                found[name] = settings
    return found, errors


def _own_of(response: Any) -> dict[str, tuple[int, dict[str, str]]]:
    return {
        result.resource_name: (
            result.error_code,
            {
                config.name: config.value
                for config in result.configs
                if config.config_source == _OWN and config.value is not None
            },
        )
        for result in response.results
    }


async def alter_settings(cluster: Cluster, changes: Mapping[str, Changes]) -> dict[str, BrokerRefusedError]:
    """Change settings of groups, and return the errors by group. None resets a setting.

    Raises:
        KafkaError: A request failed. The settings may have been changed.
    """
    resource_class = IncrementalAlterConfigsRequest.AlterConfigsResource
    errors: dict[str, BrokerRefusedError] = {}
    for some in chunks(changes):
        resources = [
            resource_class(
                resource_type=_GROUP,
                resource_name=group,
                configs=[
                    resource_class.AlterableConfig(
                        name=name, config_operation=DELETE if value is None else SET, value=value
                    )
                    for name, value in changes[group].items()
                ],
            )
            for group in some
        ]
        request = IncrementalAlterConfigsRequest(resources=resources, validate_only=False)
        response = await cluster.call(-1, request, IncrementalAlterConfigsResponse, INCREMENTAL_ALTER_CONFIGS)
        for result in response.responses:
            if result.error_code and result.resource_name in some:
                what = f"Changing settings of the group {quoted_name(result.resource_name)}"
                errors[result.resource_name] = broker_error(result.error_code, what, cluster.side, result.error_message)
    return errors
