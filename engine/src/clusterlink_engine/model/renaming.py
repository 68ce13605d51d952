"""What a link cannot have together with a mirror topic whose name the user chose. Pure.

`model.transition_table` refuses the failback of such a mirror topic.
"""

from collections.abc import Iterable

from clusterlink_engine.base.errors import AlreadyExistsError, FailedPreconditionError
from clusterlink_engine.base.printable import command_line, some_of
from clusterlink_engine.model.links import LinkSpec
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.specs import MirrorTopicSpec


def check_new_mirror(spec: MirrorTopicSpec, link: LinkSpec, mirrors: Iterable[MirrorTopic]) -> None:
    """Raise RequestError if the link mirrors the source topic already, or would copy ACLs for the wrong name.

    Fetches, offsets of groups and producer blocks belong to a source topic, so a link has one mirror topic for each.
    """
    if link.acl_sync.enable and spec.is_renamed(link.topic_prefix):
        raise FailedPreconditionError(
            f'The link "{link.name}" synchronizes ACLs, so its mirror topics need the names of their sources. "{spec.name}" '
            f'would not get the ACLs of "{spec.source_topic}". Keep the name, or use a link without ACL sync.',
            field="mirror_topic.name",
            reason="RENAMED_WITH_ACL_SYNC",
        )
    for other in mirrors:
        if other.source_topic == spec.source_topic and other.link == link.name:
            raise AlreadyExistsError(
                f'The link "{link.name}" already has the mirror topic "{other.name}" of "{spec.source_topic}", and can have '
                f"only one. Use another link, or first run `{command_line('mirror delete', [other.name])}`, which keeps the "
                "topic.",
                field="mirror_topic.source_topic",
                reason="SOURCE_ALREADY_MIRRORED",
            )


def check_acl_sync(link: LinkSpec, mirrors: Iterable[MirrorTopic]) -> None:
    """Raise FailedPreconditionError if the link would copy ACLs while it mirrors a topic under another name.

    ACL sync leaves the ACLs of STOPPED mirror topics alone, so these do not count.
    """
    if not link.acl_sync.enable:
        return
    if names := sorted(mirror.name for mirror in mirrors if mirror.renamed and mirror.phase is not Phase.STOPPED):
        raise FailedPreconditionError(
            f'The link "{link.name}" cannot synchronize ACLs, because these mirror topics do not have the names of their '
            f"sources: {some_of(names)}. Move them to another link, or create the ACLs yourself.",
            field="link.acl_sync.enable",
            reason="RENAMED_WITH_ACL_SYNC",
        )
