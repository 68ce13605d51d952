"""Read the flows of `mm2.properties`, the file of MirrorMaker 2 in dedicated mode."""

import re
from itertools import permutations

from clusterlink_engine.convert import link_settings
from clusterlink_engine.convert.draft import Setting, Settings, below, prefixed
from clusterlink_engine.convert.flow import CONVERTERS, SOURCE_CLUSTER, TARGET_CLUSTER, Flow

# MirrorMaker 2 passes only the connectors' own settings from the top level to the flows, and ignores for example
# `consumer.auto.offset.reset` there.
_NOT_INHERITED = re.compile(r"(source\.)?consumer\..*|source\.cluster\.(?!alias$).*")
_MAX_CLUSTERS = 100


def flows(settings: Settings) -> list[Flow]:
    """Return the enabled flows.

    Raises:
        ConvertError: No flow is enabled, or a flow names an unknown cluster.
    """
    listed = settings["clusters"]
    clusters = list(dict.fromkeys(listed.items()))
    if len(clusters) > _MAX_CLUSTERS:
        raise listed.error(f"there are more than {_MAX_CLUSTERS} clusters; split the file")
    pairs = {f"{source}->{target}.enabled": (source, target) for source, target in permutations(clusters, 2)}
    for key, setting in settings.items():
        if re.fullmatch(r"[^.]+->[^.]+\.enabled", key) and key not in pairs and _may_be_on(setting):
            raise setting.error(
                "the flow is not between two of the aliases in `clusters`; correct one of the two lines"
            )
    switches = {pair: settings.get(key) or settings.get("enabled") for key, pair in pairs.items()}
    found = [_flow(settings, clusters, *pair) for pair, switch in switches.items() if switch and _may_be_on(switch)]
    if not found:
        raise listed.error("no flow between the clusters is enabled; add SOURCE->TARGET.enabled = true")
    return found


def _may_be_on(switch: Setting) -> bool:
    # `flow` refuses a placeholder, so that the other flows are still converted.
    return switch.has_placeholder or switch.is_true()


def _flow(settings: Settings, clusters: list[str], source: str, target: str) -> Flow:
    scopes = tuple(alias + end for alias in clusters for end in (".", "->"))
    top = {
        key: setting
        for key, setting in settings.items()
        if key != "clusters" and (key == "source.cluster.alias" or not key.startswith(scopes))
    }
    shared = {key: setting for key, setting in top.items() if link_settings.is_connection(key)}
    ignored = {key: setting for key, setting in top.items() if _NOT_INHERITED.fullmatch(key)}
    of_source, of_target = below(settings, f"{source}."), below(settings, f"{target}.")
    connector = (
        {key: of_target[key] for key in CONVERTERS if key in of_target}
        | {key: setting for key, setting in top.items() if key not in shared and key not in ignored}
        | prefixed(SOURCE_CLUSTER, shared | of_source)
        | prefixed(TARGET_CLUSTER, of_target)
        | prefixed("source.consumer.", below(of_source, "consumer."))
        | below(settings, f"{source}->{target}.")
    )
    return Flow(source, target, connector, connector, unused=[setting.name for setting in ignored.values()])
