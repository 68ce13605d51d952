"""Say which filters of a link have no effect. Pure."""

from collections.abc import Collection, Iterator

from clusterlink_engine.base.printable import command_line, quoted_name, some_of
from clusterlink_engine.model.filters import Filter, select, written
from clusterlink_engine.model.links import LinkSpec


def switched_off(link: LinkSpec) -> Iterator[str]:
    """Yield sentences for each feature that has filters, but is not enabled."""
    offsets, topics, acls = link.consumer_offset_sync, link.auto_create_mirror_topics, link.acl_sync
    features = (
        ("group", offsets.group_filters, offsets.enable, "no offsets are copied", "consumer.offset.sync.enable"),
        ("topic", topics.filters, topics.enable, "no mirror topics are created", "auto.create.mirror.topics.enable"),
        ("ACL", acls.filters, acls.enable, "no ACLs are copied", "acl.sync.enable"),
    )
    for noun, filters, is_enabled, consequence, switch in features:
        if filters and not is_enabled:
            command = command_line("link update", [link.name], config=f"{switch}=true")
            yield f"The {noun} filters have no effect, so {consequence}. Run `{command}`, or remove the filters."


def only_mirrors(filters: Collection[Filter], selected: Collection[str], mirrors: Collection[str]) -> str:
    """Return sentences about the topic filters that match only mirror topics, which a link leaves out. Empty if none does.

    Args:
        filters: Topic filters of a link.
        selected: Topics that they select.
        mirrors: Those of them that are mirror topics, and that the link does not mirror.
    """
    others = set(selected).difference(mirrors)
    matching = (entry for entry in filters if entry.filter_type == "INCLUDE" and select([entry], mirrors))
    useless = [quoted_name(written(entry)) for entry in matching if not select([entry], others)]
    if not useless:
        return ""
    return (
        f"These filters match only mirror topics, which are never mirrored automatically: {some_of(useless)}. To mirror a "
        "mirror topic, name it in `clusterlink mirror create`, or declare it in Terraform."
    )
