"""Read the links and mirror topics of Confluent's provider from a Terraform state."""

from collections.abc import Iterator
from dataclasses import dataclass, field

from clusterlink_engine.convert import confluent, link_settings
from clusterlink_engine.convert.draft import ConvertError, Draft, Input
from clusterlink_engine.convert.tree import Node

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
            key = resource["link_name"].required(), _side(resource, "destination", "local")["id"].raw()
            found.setdefault(key, StoredLink(*key)).resources.append(resource)
        elif kind == _TOPIC:
            key = (
                resource["cluster_link"].first()["link_name"].required(),
                resource["kafka_cluster"].first()["id"].raw(),
            )
            found.setdefault(key, StoredLink(*key)).topics.append(resource)
    if not found:
        raise ConvertError(f"{state.file}: this state has no {_LINK} and no {_TOPIC}; name the state that has them")
    # One engine serves both directions of a bidirectional link, so a half that receives nothing needs no engine.
    for key, link in reversed(list(found.items())):
        other = link.resources and (link.name, _side(link.resources[0], "remote")["id"].raw())
        if other and other != key and other in found and not _receives(link):
            del found[key]
    return list(found.values())


def convert(stored: StoredLink) -> Draft:
    """Return the link that replaces one of Confluent."""
    draft = confluent.new_draft(stored.name, stored.target)
    settings = {key: value for resource in stored.resources for key, value in resource["config"].settings().items()}
    sources = [_side(resource, "source", "remote") for resource in stored.resources]
    for source in sources:
        draft.link.remote_cluster.cluster_id = source["id"].raw()
        if source["bootstrap_endpoint"].raw():
            settings["bootstrap.servers"] = source["bootstrap_endpoint"].setting()
    # The provider marks the key as sensitive too.
    draft.inputs[link_settings.USERNAME] = Input("API key for the source cluster.")
    draft.inputs[link_settings.PASSWORD] = Input("Secret of the API key.")
    login = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN"}
    ignored = confluent.apply(draft, settings, login)
    _set_mode(draft, stored.resources)
    _add_topics(draft, stored.topics)
    draft.note_unused(ignored)
    return draft


def _set_mode(draft: Draft, resources: list[Node]) -> None:
    modes = {resource[name].text() for resource in resources for name in ("link_mode", "connection_mode")}
    if not resources:
        draft.notes.append(f"This state has no {_LINK} for these mirror topics, so the link's settings are missing.")
    confluent.set_mode(draft, modes)


def _add_topics(draft: Draft, resources: list[Node]) -> None:
    stopped = []
    for resource in resources:
        source, name = resource["source_kafka_topic"].first()["topic_name"], resource["mirror_topic_name"]
        topic = confluent.mirror_topic(draft, source, name)
        if (status := resource["status"].text()) in _STOPPED:
            stopped.append(topic)
        else:
            draft.topics.append(topic._replace(is_paused=status == "PAUSED"))
    confluent.note_stopped(draft, stopped)


def _receives(link: StoredLink) -> bool:
    switches = (resource["config"][confluent.TOPICS.switch] for resource in link.resources)
    return bool(link.topics) or any(switch.raw().lower() not in ("", "false") for switch in switches)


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
