"""The promote and failover of one mirror topic, as another client of the engine sends them."""

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient


def stop_mirror_topic(
    client: EngineClient, name: str, link: str, stop: int, *, seconds: float, options: v1.StopOptions | None = None
) -> v1.MirrorTopic:
    action = v1.MIRROR_TOPIC_ACTION_PROMOTE if stop == v1.MIRROR_TOPIC_STOP_PROMOTE else v1.MIRROR_TOPIC_ACTION_FAILOVER
    request = v1.ChangeMirrorTopicsRequest(action=action, link=link, names=[name], options=options)
    return client._change_topic(request, f"stop the mirror topic {name}", seconds)
