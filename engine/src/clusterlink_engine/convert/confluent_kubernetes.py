"""Read the ClusterLink resources of Confluent for Kubernetes."""

from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from clusterlink_engine.convert import confluent, placeholders
from clusterlink_engine.convert.draft import Draft, Input, MirrorTopicDraft, Settings
from clusterlink_engine.convert.link_settings import CA, CERTIFICATE, CLIENT_SECRET, KEY, PASSWORD, USERNAME
from clusterlink_engine.convert.tree import Node
from clusterlink_engine.model import topic_settings
from clusterlink_proto import v1

_SOURCE, _DESTINATION = "sourceKafkaCluster", "destinationKafkaCluster"
_READ_IN_SPEC = {
    *("name", "sourceInitiatedLink", _SOURCE, _DESTINATION, "configs"),
    *("mirrorTopics", "mirrorTopicOptions", "consumerGroupFilters", "aclFilters"),
}
_READ_IN_TOPIC = {"name", "sourceTopicName", "state", "direction", "replicationFactor", "configs"}
_OAUTH = {"tokenEndpointUri": "sasl.oauthbearer.token.endpoint.url", "scope": "sasl.oauthbearer.scope"}
_OPENER = "connection.mode"
_PAIRS = (["DESTINATION", "SOURCE"], ["BIDIRECTIONAL", "BIDIRECTIONAL"])


class LinkManifest(NamedTuple):
    """Resource of a link. A source-initiated or bidirectional link has another one with the same name."""

    name: str
    resource: Node
    other: Node | None = None


def links(resources: Iterable[Node]) -> list[LinkManifest]:
    """Return the links of some resources. Of two halves, only those that have mirror topics need an engine."""
    by_name = defaultdict(list)
    for resource in resources:
        by_name[resource["spec"]["name"].raw() or resource["metadata"]["name"].required()].append(resource)
    found = []
    for name, halves in by_name.items():
        if sorted(map(_mode, halves)) not in _PAIRS:
            found += [LinkManifest(name, resource) for resource in halves]
            continue
        both = [LinkManifest(name, own, other) for own, other in (halves, halves[::-1]) if _mode(own) != "SOURCE"]
        found += [link for link in both if _has_topics(link.resource["spec"])] or both[:1]
    return found


def convert(link: LinkManifest) -> Draft:
    """Return the link that replaces one of Confluent.

    Raises:
        ConvertError: The resource is invalid, or has a login that the engine does not support.
    """
    spec, mode = link.resource["spec"], _mode(link.resource)
    if not spec[_SOURCE]:
        raise spec[_SOURCE].error("the value is missing; for Blueprints, name the resource that they generate")
    draft = confluent.new_draft(link.name, _target(link))
    opener = spec["sourceInitiatedLink"]["connectionMode"] or spec["configs"][_OPENER]
    is_inbound = opener.text().upper() == "INBOUND" or mode == "DESTINATION"
    settings, defaults = _connection(draft, link, is_inbound=is_inbound)
    if mode == "SOURCE":
        # Its settings are for the connection to the destination.
        unused = list(spec["configs"].fields())
        draft.notes.append("Mirror topics and filters are in the resource with linkMode Destination. Also name that.")
    else:
        unused = []
        settings |= {key: setting for key, setting in _settings(draft, spec).items() if key != _OPENER}
    unused += confluent.apply(draft, settings, defaults)
    confluent.set_mode(draft, [mode, "INBOUND" if is_inbound else ""])
    unused += _add_topics(draft, link)
    draft.note_unused([*unused, *(part.path for name, part in spec.fields().items() if name not in _READ_IN_SPEC)])
    others = link.other["spec"] if link.other and _mode(link.other) == "SOURCE" else None
    of_other = others[_DESTINATION].leaves() | others["configs"].leaves() if others else {}
    draft.note_not_needed(of_other | spec[_DESTINATION].leaves())
    return draft


def _mode(resource: Node) -> str:
    """Return the mode in capitals. Empty for the usual link, which has one resource."""
    mode = resource["spec"]["sourceInitiatedLink"]["linkMode"]
    if mode.text().upper() not in ("", "SOURCE", "DESTINATION", "BIDIRECTIONAL"):
        raise mode.error("the mode is unknown; use Source, Destination or Bidirectional")
    return mode.text().upper()


def _has_topics(spec: Node) -> bool:
    switches = spec["mirrorTopicOptions"]["autoCreateTopics"]["enabled"], spec["configs"][confluent.TOPICS.switch]
    return bool(spec["mirrorTopics"].elements()) or any(
        switch.raw().lower() not in ("", "false") for switch in switches
    )


def _target(link: LinkManifest) -> str:
    """Return a name for the destination. The halves of a link can have equal names, in two clusters of Kubernetes."""
    name = _destination_name(link.resource)
    if link.other and _mode(link.other) == "BIDIRECTIONAL" and _destination_name(link.other) == name:
        return f"{name} of {link.resource['metadata']['name'].raw()} in {link.resource.file}"
    return name


def _destination_name(resource: Node) -> str:
    cluster = resource["spec"][_DESTINATION]
    rest = cluster["kafkaRestClassRef"]
    namespace = (rest["namespace"] or cluster["namespace"] or resource["metadata"]["namespace"]).raw()
    name = (rest["name"] or cluster["name"] or cluster["clusterID"] or cluster["bootstrapEndpoint"]).raw()
    return "/".join(filter(None, (namespace, name)))


def _connection(draft: Draft, link: LinkManifest, *, is_inbound: bool) -> tuple[Settings, dict[str, str]]:
    """Return the settings and the defaults for reaching the source, and add to the draft what is in Secrets."""
    own = link.resource["spec"][_SOURCE]
    # If the other half opens the connections, that half knows the source, and an address in this one is not used.
    source = own
    if is_inbound and link.other:
        source = link.other["spec"][_SOURCE if _mode(link.other) == "SOURCE" else _DESTINATION]
    login, tls = source["authentication"] or own["authentication"], source["tls"] or own["tls"]
    draft.link.remote_cluster.cluster_id = (own["clusterID"] or source["clusterID"]).raw()
    address = source["bootstrapEndpoint"]
    is_used = address and not (is_inbound and source is own)
    settings = {"bootstrap.servers": address.setting()} if is_used else {}
    has_tls = tls["enabled"].text().lower() == "true"
    if has_tls and (tls["secretRef"] or tls["directoryPathInContainer"]):
        draft.inputs[CA] = _kept_in("CA certificates, as PEM", tls)
    defaults = _login(draft, login, tls)
    has_sasl = "sasl.mechanism" in defaults
    defaults["security.protocol"] = ("SASL_" if has_sasl else "") + ("SSL" if has_tls else "PLAINTEXT")
    if not is_used:
        draft.notes.append("No resource has the address of the source. Check that the login and TLS fit its listener.")
    draft.note_not_needed(own["kafkaRestClassRef"].leaves() | ({} if is_used else address.leaves()))
    return settings, defaults


def _login(draft: Draft, login: Node, tls: Node) -> dict[str, str]:
    """Return the properties for SASL, and add the variables of the login."""
    kind, oauth = login["type"].text().lower(), login["oauthSettings"]
    secret = login["jaasConfig"] or login["jaasConfigPassThrough"]
    if kind == "plain":
        draft.inputs[USERNAME] = _kept_in("Name of the user", secret)
        draft.inputs[PASSWORD] = _kept_in("Password of the user", secret)
        return {"sasl.mechanism": "PLAIN"}
    if kind == "oauth" and not oauth["clientAssertion"]:
        draft.inputs[CLIENT_SECRET] = _kept_in("Client secret", secret)
        draft.note_unused(part.path for name, part in oauth.fields().items() if name not in _OAUTH)
        return {"sasl.mechanism": "OAUTHBEARER"} | {key: oauth[name].raw() for name, key in _OAUTH.items()}
    if kind == "mtls":
        draft.inputs[CERTIFICATE] = _kept_in("Client certificate, as PEM", tls)
        draft.inputs[KEY] = _kept_in("Private key, as PEM without a password", tls)
    elif login:
        raise login.error("a link cannot log in like this; use plain, mtls, or oauth with a client secret")
    return {}


def _kept_in(what: str, holder: Node) -> Input:
    secret, directory = holder["secretRef"].raw(), holder["directoryPathInContainer"].raw()
    place = f"the Secret {secret}" if secret else directory
    return Input(f"{what}, from {place}." if place else f"{what}.")


def _settings(draft: Draft, spec: Node) -> Settings:
    """Return `configs`, and the fields of the resource that stand for properties."""
    settings, options = spec["configs"].settings(), spec["mirrorTopicOptions"]
    automatic = options["autoCreateTopics"]
    for key, node in (("cluster.link.prefix", options["prefix"]), (confluent.TOPICS.switch, automatic["enabled"])):
        if node:
            settings[key] = node.setting()
    for feature, entries in (
        (confluent.GROUPS, spec["consumerGroupFilters"]),
        (confluent.ACLS, spec["aclFilters"]),
        (confluent.TOPICS, automatic["topicFilters"]),
    ):
        if not entries.elements():
            continue
        if feature.filters in settings:
            raise entries.error(f"spec.configs has {feature.filters} too; remove one of them")
        settings[feature.filters] = confluent.filters_setting(feature, entries)
        if feature is not confluent.TOPICS and feature.switch not in settings:
            settings[feature.switch] = settings[feature.filters]._replace(text="true")
            draft.notes.append(f"{feature.attribute} is on, because the resource has {entries.path}.")
    return settings


def _add_topics(draft: Draft, link: LinkManifest) -> list[str]:
    """Add the mirror topics, and return the names of their fields that have no effect."""
    others = link.other["spec"]["mirrorTopics"].elements() if link.other else []
    received_there = {entry["name"].raw() for entry in others if not _is_outgoing(entry)}
    stopped = []
    unused: list[str] = []
    for entry in link.resource["spec"]["mirrorTopics"].elements():
        name = entry["name"]
        if entry["sourceTopicName"] or not draft.link.topic_prefix:
            topic = confluent.mirror_topic(draft, entry["sourceTopicName"] or name, name)
        else:
            source = Node(name.required().removeprefix(draft.link.topic_prefix), name.file, name.path)
            topic = confluent.mirror_topic(draft, source, entry["sourceTopicName"])
        state = entry["state"].text().upper()
        if state not in ("", "ACTIVE", "PAUSE", "PROMOTE", "FAILOVER"):
            raise entry["state"].error("the state is unknown; use ACTIVE, PAUSE, PROMOTE or FAILOVER")
        if state in ("PROMOTE", "FAILOVER"):
            stopped.append(topic)
        elif not (_is_outgoing(entry) and name.raw() in received_there):
            draft.topics.append(_completed(draft, topic._replace(is_paused=state == "PAUSE"), entry, unused))
    confluent.note_stopped(draft, stopped)
    return unused


def _completed(draft: Draft, topic: MirrorTopicDraft, entry: Node, unused: list[str]) -> MirrorTopicDraft:
    """Return a mirror topic with its direction and its own settings, and add the other fields to `unused`."""
    if _is_outgoing(entry) and (topic.name or draft.link.mode != v1.LINK_MODE_BIDIRECTIONAL):
        raise entry["direction"].error("toSource needs a bidirectional link, and the same name on both clusters")
    replicas = entry["replicationFactor"].raw()
    if replicas and not (placeholders.find(replicas) or (replicas.isdecimal() and len(replicas) < 5)):
        raise entry["replicationFactor"].error("the value is invalid; write a whole number")
    synced = topic_settings.synced_names(draft.link.topic_config_sync.include)
    configs = {key: node for key, node in entry["configs"].fields().items() if node}
    own = {key: node.setting().text for key, node in configs.items() if key not in synced}
    unused += [node.path for key, node in configs.items() if key not in own]
    unused += [part.path for key, part in entry.fields().items() if key not in _READ_IN_TOPIC]
    return topic._replace(
        is_outgoing=_is_outgoing(entry),
        replication_factor=int(replicas) if replicas.isdecimal() else replicas or 0,
        config=own,
    )


def _is_outgoing(entry: Node) -> bool:
    direction = entry["direction"].text().lower()
    if direction not in ("", "todestination", "tosource"):
        raise entry["direction"].error("the direction is unknown; use toDestination or toSource")
    return direction == "tosource"
