"""Give a draft the settings of a Kafka client or of Cluster Linking. Secrets and files become variables."""

import re
from collections.abc import Mapping
from operator import attrgetter

from clusterlink_engine.configs import client, jaas, link_properties, names
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.configs.properties import with_hint
from clusterlink_engine.convert import placeholders
from clusterlink_engine.convert.draft import ConvertError, Draft, Input, Settings
from clusterlink_engine.model import topic_settings
from clusterlink_engine.model.properties import CLIENT_RACK
from clusterlink_proto import v1
from clusterlink_proto.link.addresses import bootstrap_addresses
from clusterlink_proto.link.field import Kind
from clusterlink_proto.link.security import AWS_MSK_IAM, GSSAPI, OAUTHBEARER, SASL_MECHANISMS, SECURITY_PROTOCOLS
from clusterlink_proto.link.table import FIELDS

# Paths of attributes.
SERVERS = "remote_cluster.bootstrap_servers"
_SASL, _TLS = "remote_cluster.sasl", "remote_cluster.tls"
USERNAME, PASSWORD, CLIENT_SECRET = f"{_SASL}.username", f"{_SASL}.password", f"{_SASL}.oauth.client_secret"
CA, CERTIFICATE, KEY = f"{_TLS}.ca_pem", f"{_TLS}.certificate_pem", f"{_TLS}.key_pem"
SECRETS = frozenset(path for path, field in FIELDS.items() if field.secret)

_PROTOCOL, _MECHANISM = "security.protocol", "sasl.mechanism"
_PATHS = {field.kafka_name: path for path, field in FIELDS.items() if field.kafka_name}
# Types of the variables for attributes that cannot hold a placeholder as a text.
_TYPES = {Kind.FLAG: "bool", Kind.NUMBER: "number", Kind.MODE: "string", Kind.TEXTS: "list(string)"}
# The parts of a value that can be variables, if they are not all of it.
_FREE_PARTS = {
    Kind.FILTERS: re.compile(r'"(?:name|principal|host)"\s*:\s*"(?:[^"\\]|\\.)*+"'),
    Kind.MAP: re.compile(r"=[^,]*"),
}
_JSON_PAIR = re.compile(r'"(\w++)"\s*:\s*"([^"]*+)"')
# Descriptions of variables, by mechanism and field, or by field alone. Other fields have the meaning from their table.
_DESCRIPTIONS = {
    "username": "Name of the user.",
    "password": "Password of the user.",
    "token_endpoint_url": "URL of the token endpoint.",
    "client_id": "Client id for the token endpoint.",
    "client_secret": "Client secret for the token endpoint.",
    "aws_region": "AWS region.",
    "keytab": "Keytab of the principal, in base64.",
    (AWS_MSK_IAM, "username"): "Access key id.",
    (AWS_MSK_IAM, "password"): "Secret access key.",
    (GSSAPI, "username"): "Kerberos principal.",
}


def is_connection(key: str) -> bool:
    """Return whether a setting of a Kafka client says how to reach a cluster and log in there."""
    return key == "bootstrap.servers" or key.startswith(("security.", "sasl.", "ssl."))


def apply(draft: Draft, settings: Settings, defaults: Mapping[str, str]) -> list[str]:
    """Put settings into the link of a draft, and return the names of those that have no effect.

    Raises:
        ConvertError: A setting is invalid, or cannot be left out.
    """
    settings = {names.SYNONYMS.get(key, key): setting for key, setting in settings.items()}
    given = {_PROTOCOL: "PLAINTEXT", **defaults, **{key: setting.text for key, setting in settings.items()}}
    # Neither can be parsed if a config provider supplies it, and the result needs only a variable.
    has_key = bool(given.pop(link_properties.KEY, ""))
    if has_open_login := placeholders.is_whole(given.get(jaas.KEY, "")):
        del given[jaas.KEY]
    try:
        found = client.translate(given)
        properties = {key: text for key, text in found.properties.items() if key not in link_properties.SECRETS}
        link_properties.put(draft.link, _without_placeholders(draft, properties, settings))
        _check_protocol(draft.link.remote_cluster)
    except ConfigError as error:
        problems = (_explained(key, with_hint(text, given.get(key, "")), settings) for key, text in error.problems)
        raise ConvertError("; ".join(problems)) from error
    if has_open_login and draft.link.remote_cluster.sasl.mechanism in (OAUTHBEARER, AWS_MSK_IAM, GSSAPI):
        draft.notes.append(f"{settings[jaas.KEY].name} is a placeholder. Add its further options, if it has any.")
    draft.notes += found.warnings
    _complete_servers(draft)
    _complete_sasl(draft)
    _complete_tls(draft, found, has_key=has_key or link_properties.KEY in found.properties)
    _complete_registries(draft)
    _hide_secrets(draft)
    _limit_topic_settings(draft)
    return [settings[key].name for key in [*found.ignored, *_lost(draft, settings)] if key in settings]


def _lost(draft: Draft, settings: Settings) -> list[str]:
    """Return the keys of placeholders that have neither an attribute nor a variable, such as the password of a store."""
    lost = []
    for key, setting in settings.items():
        if key == jaas.KEY:
            is_set = draft.link.remote_cluster.HasField("sasl")
        elif key in _PATHS:
            is_set = _PATHS[key] in draft.inputs or bool(attrgetter(_PATHS[key])(draft.link))
        else:
            is_set = key in draft.link.config or key.endswith(".location")  # The variable for a file names it.
        if setting.has_placeholder and not is_set:
            lost.append(key)
    return lost


def _without_placeholders(draft: Draft, properties: Mapping[str, str], settings: Settings) -> dict[str, str]:
    """Return the properties that the link can hold, and make variables of the others.

    Raises:
        ConvertError: A placeholder decides which other attributes the link has.
    """
    kept = dict(properties)
    if placeholders.find(kept.get(CLIENT_RACK, "")):
        del kept[CLIENT_RACK]  # It differs from process to process, so it belongs to the engine's settings.
    for key, text in properties.items():
        if key not in settings or key not in _PATHS or _PATHS[key] == SERVERS or not placeholders.find(text):
            continue
        kind = FIELDS[_PATHS[key]].kind
        structure = _FREE_PARTS[kind].sub("", text) if kind in _FREE_PARTS else ""
        if placeholders.find(structure) or key in (
            _PROTOCOL,
            _MECHANISM,
            link_properties.SERVER_NAME,
            "connection.mode",
        ):
            parts = [name for name, value in _JSON_PAIR.findall(structure) if placeholders.find(value)]
            raise settings[key]._replace(name=": ".join([settings[key].name, *parts[:1]])).unresolved()
        if kind in _TYPES:
            draft.inputs[_PATHS[key]] = Input(f"Value of {kept.pop(key)}.", _TYPES[kind])
    return kept


def _explained(key: str, problem: str, settings: Settings) -> str:
    if key not in settings:
        return f"{key}: {problem}"
    hint = " (if its placeholder is the cause, write the value instead)" if settings[key].has_placeholder else ""
    return str(settings[key].error(problem + hint))


def _check_protocol(remote: v1.RemoteCluster) -> None:
    if remote.security_protocol not in SECURITY_PROTOCOLS:
        raise ConfigError(_PROTOCOL, f"the value is invalid; use one of {', '.join(SECURITY_PROTOCOLS)}")
    if remote.security_protocol.startswith("SASL_") and remote.sasl.mechanism not in SASL_MECHANISMS:
        key = _MECHANISM if remote.sasl.mechanism else _PROTOCOL
        raise ConfigError(key, f"set {_MECHANISM} to one of {', '.join(SASL_MECHANISMS)}")


def _complete_servers(draft: Draft) -> None:
    remote = draft.link.remote_cluster
    servers = list(remote.bootstrap_servers)
    del remote.bootstrap_servers[:]
    try:
        remote.bootstrap_servers.extend(dict.fromkeys(bootstrap_addresses(servers, "")))
    except ValueError as error:
        given = ", ".join(placeholders.find(",".join(servers))) if "@" not in "".join(servers) else ""
        description = "Addresses (host:port) of brokers of the source cluster"
        draft.inputs[SERVERS] = Input(description + (f", with {given}." if given else "."), _TYPES[Kind.TEXTS])
        if servers and not given:
            draft.notes.append(f"The addresses of the source cluster are a variable. {error}.")


def _complete_sasl(draft: Draft) -> None:
    """Add a variable for each part of the login that is missing, and remove the parts of other mechanisms."""
    remote = draft.link.remote_cluster
    if not remote.security_protocol.startswith("SASL_"):
        remote.ClearField("sasl")
        _drop_inputs(draft, _SASL)
        return
    sasl = remote.sasl
    if sasl.mechanism == AWS_MSK_IAM and sasl.aws_role_arn:
        draft.notes.append("Add aws_role_arn to limits.aws_role_arns in the settings of the engine.")
    elif sasl.mechanism == AWS_MSK_IAM:
        draft.notes.append(
            "A link does not use the AWS credentials of its machine. Set an access key, or aws_role_arn."
        )
    described = _drop_inputs(draft, _SASL)
    for field in link_properties.clear_unused(sasl).values():
        if sasl.mechanism not in field.needed_by:
            continue
        parent, at = (getattr(sasl, field.name), f"{_SASL}.{field.name}") if field.is_group else (sasl, _SASL)
        for part in [inner for inner in field.fields if inner.required] or [field]:
            if not getattr(parent, part.name):
                text = _DESCRIPTIONS.get((sasl.mechanism, part.name)) or _DESCRIPTIONS.get(part.name, part.meaning)
                draft.inputs[f"{at}.{part.name}"] = described.get(f"{at}.{part.name}", Input(text))
    if sasl.mechanism == OAUTHBEARER:
        draft.inputs |= {path: text for path, text in described.items() if path.startswith(f"{_SASL}.oauth.")}


def _complete_tls(draft: Draft, found: client.Translation, *, has_key: bool) -> None:
    remote = draft.link.remote_cluster
    if not remote.security_protocol.endswith("SSL"):
        remote.ClearField("tls")
        _drop_inputs(draft, _TLS)
        return
    if found.trust_store:
        draft.inputs[CA] = Input(f"CA certificates of {found.trust_store.path}, as PEM.")
    if found.key_store:
        draft.inputs[CERTIFICATE] = Input(f"Certificate chain of {found.key_store.path}, as PEM.")
        draft.inputs[KEY] = Input(
            f"Private key of {found.key_store.key_path or found.key_store.path}, as PEM without a password."
        )
    elif has_key or remote.tls.certificate_pem:
        draft.inputs.setdefault(KEY, Input("Private key of the client certificate, as PEM without a password."))
        if not remote.tls.certificate_pem:
            draft.inputs.setdefault(CERTIFICATE, Input("Client certificate, as PEM."))


def _complete_registries(draft: Draft) -> None:
    """Add a variable for each secret of a schema registry, and for a URL that is missing or may contain one."""
    for side in ("remote", "local") if draft.link.HasField("schema_sync") else ():
        registry = getattr(draft.link.schema_sync, side)
        at = f"schema_sync.{side}"
        if not registry.url or "@" in registry.url or "?" in registry.url:
            draft.inputs[f"{at}.url"] = Input(f"URL of the {side} schema registry, without a login.")
        if registry.username:
            draft.inputs[f"{at}.password"] = Input(f"Password for the {side} schema registry.")
        if registry.certificate_pem:
            draft.inputs[f"{at}.key_pem"] = Input(
                f"Private key for the {side} schema registry, as PEM without a password."
            )
        for name in ("ca_pem", "certificate_pem"):
            if "PRIVATE KEY" in getattr(registry, name):
                draft.inputs[f"{at}.{name}"] = Input("The value in the file is not shown, because it contains a key.")


def _hide_secrets(draft: Draft) -> None:
    """Replace values that are not meant to be secret, but contain a secret."""
    remote = draft.link.remote_cluster
    for path, parent, signs in (
        (CA, remote.tls, ("PRIVATE KEY",)),
        (CERTIFICATE, remote.tls, ("PRIVATE KEY",)),
        (f"{_SASL}.oauth.ca_pem", remote.sasl.oauth, ("PRIVATE KEY",)),
        (f"{_SASL}.oauth.token_endpoint_url", remote.sasl.oauth, ("@", "?")),
        ("remote_cluster.proxy.url", remote.proxy, ("@",)),
    ):
        if any(sign in getattr(parent, path.rpartition(".")[2]) for sign in signs):
            draft.inputs[path] = Input("The value in the file is not shown, because it may contain a secret.")
    if remote.proxy.username:
        draft.inputs["remote_cluster.proxy.password"] = Input("Password for the proxy.")


def _limit_topic_settings(draft: Draft) -> None:
    """Remove the topic settings that Cluster Linking can copy, but a link cannot."""
    include = draft.link.topic_config_sync.include
    if others := set(include) - topic_settings.ALWAYS - topic_settings.CONFIGURABLE:
        include[:] = [name for name in include if name not in others] or sorted(topic_settings.ALWAYS)
        draft.notes.append(f"A link cannot copy these topic settings: {', '.join(sorted(others))}.")


def _drop_inputs(draft: Draft, group: str) -> dict[str, Input]:
    """Remove the inputs of a group of attributes, and return them."""
    return {path: draft.inputs.pop(path) for path in list(draft.inputs) if path.startswith(f"{group}.")}
