"""Read the links and mirror topics of Confluent's provider from a Terraform state."""

from collections.abc import Iterator
from dataclasses import dataclass, field

from clusterlink_engine.convert import link_settings
from clusterlink_engine.convert.draft import ConvertError, Draft, MirrorTopic, link_name
from clusterlink_engine.convert.tree import Node
from clusterlink_engine.model.names import is_topic_name
from clusterlink_proto import v1

_LINK, _TOPIC = "confluent_cluster_link", "confluent_kafka_mirror_topic"
_STOPPED = ("STOPPED", "PENDING_STOPPED", "PROMOTED", "FAILED_OVER")


@dataclass
class StoredLink:
    """What a state has of one link on one destination cluster."""

    name: str
    target: str
    resources: list[Node] = field(default_factory=list)
    """A link that the source initiates has two resources. There is none if another state has the link."""
    topics: list[Node] = field(default_factory=list)


def is_state(document: Node) -> bool:
    """Return whether a document is `terraform.tfstate` or the output of `terraform show -json`."""
    return bool(document["terraform_version"] or document["format_version"] or document["lineage"])


def links(state: Node) -> list[StoredLink]:
    """Return the links of a state.

    Raises:
        ConvertError: There is none, or a resource is incomplete.
    """
    found: dict[tuple[str, str], StoredLink] = {}
    for kind, resource in _resources(state):
        if kind == _LINK:
            key = resource["link_name"].required(), _side(resource, "destination", "local")["id"].text()
            found.setdefault(key, StoredLink(*key)).resources.append(resource)
        elif kind == _TOPIC:
            key = (
                resource["cluster_link"].first()["link_name"].required(),
                resource["kafka_cluster"].first()["id"].text(),
            )
            found.setdefault(key, StoredLink(*key)).topics.append(resource)
    if not found:
        raise ConvertError(f"{state.file}: this state has no {_LINK} and no {_TOPIC}; name the state that has them")
    # One engine serves both directions of a bidirectional link, so a half that receives nothing needs no engine.
    for key, link in reversed(list(found.items())):
        other = link.resources and (link.name, _side(link.resources[0], "remote")["id"].text())
        if other and other != key and other in found and not _receives(link):
            del found[key]
    return list(found.values())


def convert(stored: StoredLink) -> Draft:
    """Return the link that replaces one of Confluent."""
    draft = Draft(v1.Link(name=link_name(stored.name)), stored.target)
    draft.notes.append(
        "The link cannot take over mirror topics of Cluster Linking. If the destination stays the same, choose other "
        "names, or delete them first if the source still has all their records."
    )
    settings = {key: value for resource in stored.resources for key, value in resource["config"].settings().items()}
    sources = [_side(resource, "source", "remote") for resource in stored.resources]
    for source in sources:
        draft.link.remote_cluster.cluster_id = source["id"].text()
        if source["bootstrap_endpoint"].text():
            settings["bootstrap.servers"] = source["bootstrap_endpoint"].setting()
    # The provider marks the key as sensitive too.
    draft.inputs[link_settings.USERNAME] = "API key for the source cluster."
    draft.inputs[link_settings.PASSWORD] = "Secret of the API key."
    login = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN"}
    ignored = link_settings.apply(draft, settings, login)
    _set_mode(draft, stored.resources)
    _add_topics(draft, stored.topics)
    draft.note_unused(ignored)
    return draft


def _set_mode(draft: Draft, resources: list[Node]) -> None:
    modes = {resource[name].text() for resource in resources for name in ("link_mode", "connection_mode")}
    if not resources:
        draft.notes.append(f"This state has no {_LINK} for these mirror topics, so the link's settings are missing.")
    if modes & {"SOURCE", "INBOUND"}:
        draft.notes.append(
            "The source opened the connections of this link. Now the engine does, directly or by a proxy."
        )
    if "BIDIRECTIONAL" in modes and draft.link.topic_prefix:
        draft.notes.append("The link is not BIDIRECTIONAL, because such a link cannot have a topic prefix.")
    elif "BIDIRECTIONAL" in modes:
        draft.link.mode = v1.LINK_MODE_BIDIRECTIONAL


def _add_topics(draft: Draft, resources: list[Node]) -> None:
    stopped = []
    for resource in resources:
        source, name = resource["source_kafka_topic"].first()["topic_name"], resource["mirror_topic_name"]
        usual = draft.link.topic_prefix + source.required()
        for part in (source, name):
            if part.text() and not is_topic_name(part.text()):
                raise part.error("this is not a valid name of a topic; correct it")
        if (status := resource["status"].text()) in _STOPPED:
            stopped.append(name.text() or usual)
        else:
            draft.topics.append(
                MirrorTopic(source.text(), name.text() if name.text() != usual else "", status == "PAUSED")
            )
    if stopped:
        draft.notes.append(f"Not carried over, because they were promoted or failed over: {', '.join(stopped)}.")


def _receives(link: StoredLink) -> bool:
    switches = (resource["config"]["auto.create.mirror.topics.enable"] for resource in link.resources)
    return bool(link.topics) or any(switch.text().lower() == "true" for switch in switches)


def _side(link: Node, *names: str) -> Node:
    """Return the first of these blocks that a link has."""
    blocks = [link[f"{name}_kafka_cluster"].first() for name in names]
    return next(filter(None, blocks), blocks[0])


def _resources(state: Node) -> Iterator[tuple[str, Node]]:
    """Yield the type and the attributes of each managed resource, in all modules."""
    modules = [state, state["values"]["root_module"], state["prior_state"]["values"]["root_module"]]
    for module in modules:
        modules += module["child_modules"].elements()
        for resource in module["resources"].elements():
            if resource["mode"].text() == "data" or resource["deposed_key"]:
                continue
            current = [instance for instance in resource["instances"].elements() if not instance["deposed"]]
            for attributes in filter(None, [resource["values"], *(instance["attributes"] for instance in current)]):
                yield resource["type"].text(), attributes
