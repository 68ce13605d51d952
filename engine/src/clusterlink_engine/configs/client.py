"""Translate the settings of a Kafka client or of Cluster Linking into the properties of a link. Pure."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches

from clusterlink_engine.configs import jaas, logins, names, stores
from clusterlink_engine.configs.errors import NOT_APPLICABLE, UNKNOWN, ConfigError, refuse_stray_secrets
from clusterlink_engine.configs.link_properties import CAS, CERTIFICATE, KEY, NAMES, SECRETS, SERVER_NAME, UNCHECKED
from clusterlink_engine.configs.properties import as_meant, hint_at
from clusterlink_proto import stray_secrets
from clusterlink_proto.link.security import AWS_MSK_IAM

_PROTOCOL, _MECHANISM = "security.protocol", "sasl.mechanism"
_HANDLERS = ("sasl.login.callback.handler.class", "sasl.client.callback.handler.class")
_KEY_PASSWORD = "ssl.key.password"  # noqa: S105 - the name of the setting
_TRUST_FILES = ("ssl.truststore.location", "ssl.ca.location")
_KEY_FILES = ("ssl.keystore.location", "ssl.certificate.location")
_SEPARATE_KEY_FILE = "ssl.key.location"
_FILES = (*_TRUST_FILES, *_KEY_FILES, _SEPARATE_KEY_FILE, logins.KEYTAB_FILE)
# The type of a store is recognized by its content.
_OF_STORES = frozenset(
    {_KEY_PASSWORD, *(f"ssl.{kind}store.{part}" for kind in ("trust", "key") for part in ("password", "type"))}
)
_JUDGED = frozenset({*_HANDLERS, *names.UNSAFE_TO_IGNORE, "ssl.enabled.protocols"})
_TAKEN = frozenset({*NAMES, *_FILES, *_OF_STORES, jaas.KEY})

_MAX_PROBLEMS = 20
_MSK_REGION = re.compile(r"\.kafka(?:-serverless)?\.([a-z0-9-]{1,40})\.amazonaws\.com")
_SOURCE_INITIATED = (
    "`clusterlink connect` replaces that half of a link; create the other half with connection.mode=INBOUND"
)


@dataclass(frozen=True, slots=True)
class Store:
    """File with certificates or a key. `key_path` is a second file, if the key has one of its own."""

    path: str
    password: str = field(default="", repr=False)
    key_password: str = field(default="", repr=False)
    key_path: str = ""


@dataclass(slots=True)
class Translation:
    """What settings mean here.

    Attributes:
        properties: Properties for `link_properties.put`, with secrets.
        ignored: Names of the settings that have no effect.
        warnings: Sentences about settings that weaken the security, or are probably mistakes.
        trust_store: File with the trusted certificates.
        key_store: File with the client's certificate and key.
        keytab: Path of the keytab, or empty.
        named_files: Names of the settings that name these files.
    """

    properties: dict[str, str] = field(default_factory=dict, repr=False)
    ignored: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    trust_store: Store | None = None
    key_store: Store | None = None
    keytab: str = ""
    named_files: list[str] = field(default_factory=list)

    def notes(self) -> list[str]:
        """Return the warnings, and one sentence that lists all settings without effect."""
        ignored = ", ".join(sorted(map(stray_secrets.hide_in_name, self.ignored)))
        return [*self.warnings, *([f"These settings have no effect here: {ignored}."] if ignored else [])]


def translate(properties: Mapping[str, str]) -> Translation:
    """Return what settings mean here. No file is opened, and `${...}` is not replaced.

    Raises:
        ConfigError: Names are unknown, settings cannot be ignored safely, or a login or key is invalid.
    """
    if "clusters" in properties:
        raise ConfigError("clusters", "this is a configuration of MirrorMaker 2; `clusterlink convert` translates it")
    refuse_stray_secrets(properties)
    result = Translation()
    taken = _sorted_out({name: value.strip() for name, value in properties.items()}, result)
    if login := taken.pop(jaas.KEY, ""):
        of_login = logins.properties_of(login)
        if logins.KEYTAB_FILE in of_login:
            result.named_files.append(jaas.KEY)
        taken = of_login | {name: value for name, value in taken.items() if value or name not in of_login}
    result.named_files += [name for name in _FILES if properties.get(name) and name in taken]
    if any(properties.get(name, "").strip().endswith(names.IAM_OVER_OAUTH_HANDLER) for name in _HANDLERS):
        taken[_MECHANISM] = AWS_MSK_IAM
    if taken.get(_MECHANISM, "").upper() == AWS_MSK_IAM and (
        found := _MSK_REGION.search(taken.get("bootstrap.servers", ""))
    ):
        taken.setdefault("aws.region", found[1])
    if SERVER_NAME in taken and taken[SERVER_NAME].lower() in ("", UNCHECKED):
        taken[SERVER_NAME] = UNCHECKED
        result.warnings.append(
            f"{SERVER_NAME} switches the check of host names off, so anyone with a certificate of a trusted CA can pose "
            "as a broker."
        )
    _take_certificates(taken, result)
    result.keytab = taken.get(logins.KEYTAB_FILE, "")
    result.properties = {name: value for name, value in taken.items() if name in NAMES}
    # Warn now, because later errors no longer know how the file spelled a setting. A secret may have any character.
    hints = {name: hint_at(value) for name, value in result.properties.items() if name not in SECRETS}
    for hint in sorted(set(hints.values()) - {""}):
        result.warnings.append(f"Check {', '.join(name for name in hints if hints[name] == hint)}. {hint}")
    return result


def _sorted_out(given: Mapping[str, str], result: Translation) -> dict[str, str]:
    """Return the settings that have an effect, add the others to `result.ignored`, and report all wrong ones together."""
    protocol = given.get(_PROTOCOL, "").upper()
    # Kafka's clients also ignore the settings that their protocol does not use.
    unused = {"PLAINTEXT": ("sasl.", "ssl."), "SSL": ("sasl.",), "SASL_PLAINTEXT": ("ssl.",)}.get(protocol, ())
    taken, problems = {}, []
    for written, value in given.items():
        name = names.SYNONYMS.get(written, written)
        is_known = name in _TAKEN or name in _JUDGED
        if name.startswith("config.providers"):
            continue  # `files` has used them, if anyone may.
        if names.has_no_effect(name) or (is_known and name.startswith(unused)):
            result.ignored.append(written)
        elif problem := _objection(name, value) if is_known else _unknown(name):
            problems.append((written, problem))
        elif name in _TAKEN:
            taken[name] = value
        elif name not in _HANDLERS:
            result.ignored.append(written)
        if len(problems) == _MAX_PROBLEMS:
            break
    if problems:
        raise ConfigError.of(problems)
    return taken


def _objection(name: str, value: str) -> str | None:
    """Return why a known setting cannot be used with this value, or None if it can."""
    mode = as_meant(value).upper()
    if (name, mode) == ("link.mode", "SOURCE"):
        return f"{mode} is not supported, because {_SOURCE_INITIATED}"
    if not value:
        return None
    if name in _HANDLERS and value.rpartition(".")[2] not in (*names.USUAL_HANDLERS, names.IAM_OVER_OAUTH_HANDLER):
        return "the engine cannot run this Java class; use a login with a password, a client secret, a keytab or an AWS role"
    if name == "ssl.enabled.protocols" and "TLSV1.2" not in value.upper():
        return (
            f"{NOT_APPLICABLE}: the engine allows TLS 1.2 and newer; limit the versions at the brokers, and remove it"
        )
    only_monitors = name == "interceptor.classes" and all(".monitoring." in part for part in value.split(","))
    if name in names.UNSAFE_TO_IGNORE and not only_monitors:
        return f"{NOT_APPLICABLE}: {names.UNSAFE_TO_IGNORE[name]}. Remove it if you can do without it"
    return None


def _unknown(name: str) -> str:
    known = [*_TAKEN, *_JUDGED, *names.WITHOUT_EFFECT]
    close = get_close_matches(name[:100].lower().replace("_", "."), known, 1, 0.8)
    if close:
        return f"{UNKNOWN}; did you mean {close[0]}?"
    if "." not in name:
        return f"{UNKNOWN}; if it continues the line before, end that line with a backslash and nothing after it"
    return f"{UNKNOWN}; remove it, or correct its name"


def _take_certificates(taken: dict[str, str], result: Translation) -> None:
    """Note the stores in `result`, and bring the PEM texts among the settings into their usual form."""
    key_password = taken.get(_KEY_PASSWORD, "")
    if path := next(filter(None, map(taken.get, _TRUST_FILES)), ""):
        result.trust_store = Store(path, taken.get("ssl.truststore.password", ""))
    if path := next(filter(None, map(taken.get, _KEY_FILES)), ""):
        password = taken.get("ssl.keystore.password", "")
        result.key_store = Store(path, password, key_password, taken.get(_SEPARATE_KEY_FILE, ""))
    elif taken.get(_SEPARATE_KEY_FILE):
        raise ConfigError(_SEPARATE_KEY_FILE, "a key needs its certificate; add ssl.certificate.location")
    for name, store in ((CAS, result.trust_store), (KEY, result.key_store)):
        if store is not None and taken.get(name):
            raise ConfigError(name, "a store is set too; remove one of them")
    for name in taken.keys() & {CAS, CERTIFICATE, KEY}:
        taken[name] = stores.with_line_breaks(taken[name])
    if taken.get(KEY):
        try:
            taken[KEY] = stores.private_key(taken[KEY].encode(), key_password)
        except ValueError as error:
            raise ConfigError(KEY, str(error)) from error
