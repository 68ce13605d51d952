"""Read the flows of Strimzi's KafkaMirrorMaker2, in both layouts: with `clusters`, and with `target`."""

from clusterlink_engine.convert.draft import Input, Settings, prefixed
from clusterlink_engine.convert.flow import CONVERTERS, SOURCE_CLUSTER, TARGET_CLUSTER, Flow
from clusterlink_engine.convert.link_settings import CA, CERTIFICATE, CLIENT_SECRET, KEY, PASSWORD
from clusterlink_engine.convert.tree import Node

# Later ones override earlier ones.
_PATTERNS = {
    "topicsPattern": "topics",
    "topicsBlacklistPattern": "topics.exclude",
    "topicsExcludePattern": "topics.exclude",
    "groupsPattern": "groups",
    "groupsBlacklistPattern": "groups.exclude",
    "groupsExcludePattern": "groups.exclude",
}
_OAUTH = {
    "clientId": "sasl.oauthbearer.client.credentials.client.id",
    "tokenEndpointUri": "sasl.oauthbearer.token.endpoint.url",
    "scope": "sasl.oauthbearer.scope",
}
_READ_IN_SPEC = {"clusters", "connectCluster", "target", "mirrors"}
_READ_IN_MIRROR = {"source", "sourceCluster", "targetCluster", "sourceConnector", "checkpointConnector", *_PATTERNS}


def flows(resource: Node) -> list[Flow]:
    """Return a flow for each mirror that copies records.

    Raises:
        ConvertError: There is none, or the resource is incomplete.
    """
    spec = resource["spec"]
    found = [_flow(spec, mirror) for mirror in spec["mirrors"].elements() if mirror["sourceConnector"]]
    if not found:
        raise spec["mirrors"].error("no mirror has a sourceConnector, so no records are copied; add one")
    return found


def _flow(spec: Node, mirror: Node) -> Flow:
    source = mirror["source"] or _cluster(spec, mirror["sourceCluster"])
    target = spec["target"] or _cluster(spec, mirror["targetCluster"])
    patterns = {key: mirror[name].setting() for name, key in _PATTERNS.items() if mirror[name]}
    worker = {key: setting for key, setting in target["config"].settings().items() if key in CONVERTERS}
    connector, checkpoints = mirror["sourceConnector"], mirror["checkpointConnector"]
    flow = Flow(
        source["alias"].required(),
        target["alias"].required(),
        records=worker | connector["config"].settings(),
        groups=checkpoints["config"].settings(),
        is_paused=connector["state"].text() in ("paused", "stopped") or connector["pause"].text() == "true",
    )
    flow.records = prefixed(SOURCE_CLUSTER, _connection(flow, source)) | flow.records
    of_target = {path: setting for path, setting in target.leaves().items() if path != target["alias"].path}
    flow.records |= prefixed(TARGET_CLUSTER, of_target)
    for key, setting in patterns.items():
        (flow.records if key.startswith("topics") else flow.groups)[key] = setting
    for node, read in ((spec, _READ_IN_SPEC), (mirror, _READ_IN_MIRROR)):
        flow.unused += [part.path for name, part in node.fields().items() if name not in read]
    return flow


def _cluster(spec: Node, alias: Node) -> Node:
    for cluster in spec["clusters"].elements():
        if cluster["alias"].raw() == alias.required():
            return cluster
    raise alias.error(f'spec.clusters has no cluster with the alias "{alias.required()}"; add it')


def _connection(flow: Flow, cluster: Node) -> Settings:
    """Return the settings of Kafka for a cluster, and add to the flow what Strimzi reads from Secrets."""
    login, tls = cluster["authentication"], cluster["tls"]
    kind = login["type"].text()
    if certificates := tls["trustedCertificates"].elements():
        flow.inputs[CA] = _in_secrets(certificates, "certificate")
    if kind == "tls":
        flow.inputs[CERTIFICATE] = _in_secrets([login["certificateAndKey"]], "certificate")
        flow.inputs[KEY] = _in_secrets([login["certificateAndKey"]], "key")
    elif kind in ("plain", "scram-sha-256", "scram-sha-512"):
        flow.properties |= {"sasl.mechanism": kind.upper(), "sasl.username": login["username"].raw()}
        flow.inputs[PASSWORD] = _in_secrets([login["passwordSecret"]], "password")
    elif kind == "oauth":
        _oauth(flow, login)
    elif login and kind != "custom":
        raise login["type"].error("the type is unknown; use tls, plain, scram-sha-256, scram-sha-512, oauth or custom")
    has_sasl = "sasl.mechanism" in flow.properties or login["sasl"].text() == "true"
    flow.properties["security.protocol"] = ("SASL_" if has_sasl else "") + ("SSL" if tls else "PLAINTEXT")
    servers = {"bootstrap.servers": cluster["bootstrapServers"].setting()}
    return servers | login["config"].settings() | cluster["config"].settings()


def _oauth(flow: Flow, login: Node) -> None:
    if not login["clientSecret"] or login["refreshToken"] or login["passwordSecret"]:
        raise login.error("a link gets its tokens with a client id and a client secret only; use clientSecret")
    flow.properties["sasl.mechanism"] = "OAUTHBEARER"
    flow.properties |= {key: login[name].raw() for name, key in _OAUTH.items()}
    if audience := login["audience"].raw():
        flow.properties["sasl.oauthbearer.parameters"] = f"audience={audience}"
    flow.inputs[CLIENT_SECRET] = _in_secrets([login["clientSecret"]], "key")
    if certificates := login["tlsTrustedCertificates"].elements():
        flow.inputs["remote_cluster.sasl.oauth.ca_pem"] = _in_secrets(certificates, "certificate")
    read = {"type", "clientSecret", "audience", "tlsTrustedCertificates", *_OAUTH}
    flow.unused += [part.path for name, part in login.fields().items() if name not in read]


def _in_secrets(sources: list[Node], key: str) -> Input:
    """Return where Strimzi finds a value. The key of a password is left out, because users write the password there."""
    places = []
    for source in sources:
        entry = "" if key == "password" else source[key].raw() or source["pattern"].raw()
        places.append(f"{entry}{' in ' if entry else 'in '}the Secret {source['secretName'].raw()}")
    return Input(f"Strimzi has it {'' if key == 'password' else 'as '}{' and '.join(places)}.")
