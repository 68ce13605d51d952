"""Read the flows of MirrorMaker 2 that runs as connectors of Kafka Connect."""

from clusterlink_engine.convert import placeholders
from clusterlink_engine.convert.draft import Settings
from clusterlink_engine.convert.flow import Flow

CLASS = "connector.class"

_RECORDS = ("MirrorSourceConnector", "MirrorSource")
_GROUPS = ("MirrorCheckpointConnector", "MirrorCheckpoint")
_HEARTBEATS = ("MirrorHeartbeatConnector", "MirrorHeartbeat")


def is_mirror_maker(settings: Settings) -> bool:
    """Return whether these are the settings of one of the three connectors."""
    return _is(settings, (*_RECORDS, *_GROUPS, *_HEARTBEATS))


def flows(connectors: list[Settings]) -> list[Flow]:
    """Return a flow for each connector that copies records, with the checkpoint connector of the same clusters.

    Raises:
        ConvertError: No connector copies records, or a checkpoint connector belongs to none that does.
    """
    found = [Flow(*_aliases(settings), settings, {}) for settings in connectors if _is(settings, _RECORDS)]
    if connectors and not found:
        raise connectors[0][CLASS].error(
            "this connector copies no records; also name the file of the MirrorSourceConnector"
        )
    for settings in connectors:
        if not _is(settings, _GROUPS):
            continue
        own = [flow for flow in found if (flow.source, flow.target) == _aliases(settings)]
        if not own:
            raise settings[CLASS].error(
                "no MirrorSourceConnector has the same source.cluster.alias and target.cluster.alias as this connector; "
                "correct them, or also name its file"
            )
        # Flows from different clusters can have the same aliases, for example empty ones.
        for flow in [flow for flow in own if _servers(flow.records) == _servers(settings)] or own:
            flow.groups = settings
    return found


def _servers(settings: Settings) -> list[str]:
    servers = settings.get("source.cluster.bootstrap.servers")
    return sorted(placeholders.split_list(servers.text)) if servers else []


def _is(settings: Settings, classes: tuple[str, ...]) -> bool:
    return CLASS in settings and settings[CLASS].value.endswith(classes)


def _aliases(settings: Settings) -> tuple[str, str]:
    source, target = (settings.get(f"{side}.cluster.alias") for side in ("source", "target"))
    return source.text if source else "source", target.text if target else "target"
