"""Read and change the settings of a group, with another client than that of the engine."""

from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource, ResourceType

from tests.support import topics


def own(cluster, group):
    """Return the settings of a group without defaults."""
    resource, client = ConfigResource(ResourceType.GROUP, group), topics.admin(cluster.bootstrap_servers)
    entries = client.describe_configs([resource])[resource].result(30)
    return {name: one.value for name, one in entries.items() if ConfigSource(one.source) is ConfigSource.GROUP_CONFIG}


def alter(cluster, group, changes):
    """Change settings of a group. None removes one."""
    entries = [
        ConfigEntry(
            name, value, incremental_operation=AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET
        )
        for name, value in changes.items()
    ]
    resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=entries)
    client = topics.admin(cluster.bootstrap_servers)
    client.incremental_alter_configs([resource])[resource].result(30)
