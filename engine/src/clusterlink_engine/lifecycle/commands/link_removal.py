"""Delete a link together with the mirror topics that it has created by itself."""

from clusterlink_engine.base.aio import all_of
from clusterlink_engine.lifecycle.commands.links import Links
from clusterlink_engine.lifecycle.commands.mirror_topics import MirrorTopics
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import Phase, TopicDisposal

# Number of mirror topics that are detached at the same time.
_AT_ONCE = 200


async def delete_with_automatic_topics(links: Links, topics: MirrorTopics, link: Link) -> None:
    """Detach the automatic mirror topics of a link, and delete it. This can be repeated after an error.

    Raises:
        RequestError: The link has other mirror topics. Nothing was changed.
        KafkaError: The local cluster does not respond. The link creates no more mirror topics.
    """
    name = link.name

    def live() -> list[str]:
        return [mirror.name for mirror in topics.list(name) if mirror.automatic and mirror.phase is not Phase.STOPPED]

    links.check_empty(name, except_automatic=True)
    for topic in live():
        await topics.delete(topic, name, TopicDisposal.KEEP_TOPIC, validate_only=True)
    if link.auto_create_mirror_topics.enable:
        disabled = {"auto_create_mirror_topics": link.auto_create_mirror_topics.model_copy(update={"enable": False})}
        await links.update(link.model_copy(update=disabled), disabled.keys(), validate_only=False)
    while some := live()[:_AT_ONCE]:
        await all_of(topics.delete(topic, name, TopicDisposal.KEEP_TOPIC, with_link=True) for topic in some)
    await links.delete(name)
