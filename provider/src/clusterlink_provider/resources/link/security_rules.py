"""Rules between the security attributes of a link. Parts of a configuration may be unknown."""

from collections.abc import Collection, Iterator
from typing import Final

from clusterlink_proto.link.field import Field, used
from clusterlink_proto.link.security import AWS_MSK_IAM, OAUTHBEARER, SASL_MECHANISMS
from clusterlink_proto.link.table import FIELDS, REMOTE_CLUSTER, SASL, mask_of
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.planning import Object, is_known
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources.link.attributes import names_of
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.validators import any_of, check_address

_SERVERS: Final = ("remote_cluster", "bootstrap_servers")
_PROTOCOL: Final = ("remote_cluster", "security_protocol")
_SASL: Final = ("remote_cluster", "sasl")
_TLS: Final = ("remote_cluster", "tls")
_PROXY: Final = ("remote_cluster", "proxy")


def validate(config: Object, diagnostics: Diagnostics) -> None:
    """Check addresses, security protocol, `sasl`, `tls` and `proxy` against each other."""
    for field, group, at in _secrets(config):
        _check_secret(field, group, at, diagnostics)
        if at[0] == "schema_sync":
            _check_owner(field, group, at, diagnostics)
    remote = config.get("remote_cluster")
    if not isinstance(remote, dict):
        return
    protocol = remote.get("security_protocol") or "PLAINTEXT"
    _check_servers(protocol, remote.get("bootstrap_servers"), diagnostics)
    if isinstance(protocol, str):
        _check_protocol(protocol, remote, diagnostics)
    sasl, tls, proxy = (remote.get(name) for name in ("sasl", "tls", "proxy"))
    if isinstance(sasl, dict) and sasl.get("mechanism") in SASL_MECHANISMS:
        _check_login(sasl["mechanism"], sasl, diagnostics)
    if isinstance(tls, dict) and {"key_pem", "key_pem_wo"} & _given(tls) and tls.get("certificate_pem") is None:
        text = "The private key in `remote_cluster.tls` needs its certificate. Set `certificate_pem`."
        diagnostics.error("Missing certificate", text, _TLS)
    password = names_of(FIELDS["remote_cluster.proxy.password"])
    if (
        isinstance(proxy, dict)
        and proxy.get("username") is None
        and any(is_known(proxy.get(name)) for name in password)
    ):
        diagnostics.error("Missing username", "The password in `remote_cluster.proxy` needs `username`.", _PROXY)


def _check_owner(field: Field, group: Object, at: tuple[str, ...], diagnostics: Diagnostics) -> None:
    """Check that a secret has the user name or certificate that it belongs to."""
    if field.goes_with not in _given(group) and any(is_known(group.get(name)) for name in names_of(field)):
        text = f"`{field.name}` in `{'.'.join(at)}` needs `{field.goes_with}`."
        diagnostics.error(f"Missing {field.goes_with}", text, at)


def _check_servers(protocol: Value, servers: Value, diagnostics: Diagnostics) -> None:
    """Check that addresses with a protocol match the security protocol.

    The schema has checked the rest.
    """
    for server in servers if isinstance(servers, Collection) and isinstance(protocol, str) else ():
        if isinstance(server, str) and check_address(server, "", _SERVERS, Diagnostics()):
            check_address(server, protocol, _SERVERS, diagnostics)


def _check_protocol(protocol: str, remote: Object, diagnostics: Diagnostics) -> None:
    for field in REMOTE_CLUSTER:
        name = field.name
        if protocol in field.needed_by and remote.get(name) is None:
            text = f"The security protocol {protocol} needs `{name}` in `remote_cluster`. Set a mechanism and its credentials."
            diagnostics.error(f"Missing {name}", text, _PROTOCOL)
        elif not field.fits(protocol) and is_known(remote.get(name)):
            diagnostics.error(
                f"Unexpected {name}",
                f"The security protocol {protocol} does not use `{name}`. Set `security_protocol` in `remote_cluster` to "
                f"{any_of(field.used_with)}, or set `{name}` to null.",
                ("remote_cluster", name),
            )


def _check_login(mechanism: str, sasl: Object, diagnostics: Diagnostics) -> None:
    """Check that all attributes of the mechanism are set, and none of another mechanism. See also `require_secrets`."""
    needed = _needed(sasl)
    usable = used(SASL, mechanism, [name for name, value in sasl.items() if is_known(value)])
    for field in SASL:
        if field.name in needed and not field.secret and sasl.get(field.name) is None:
            text = f"The mechanism {mechanism} needs `{field.name}` in `remote_cluster.sasl`."
            diagnostics.error(f"Missing {field.name}", text, _SASL)
        for name in names_of(field):
            if field.name in usable or not is_known(sasl.get(name)):
                continue
            text = (
                f"A role replaces the access key. Set `{name}` or `aws_role_arn` in `remote_cluster.sasl` to null."
                if field.fits(mechanism)
                else f"The mechanism {mechanism} does not use `{name}`. Set it to null in `remote_cluster.sasl`, or use "
                "another mechanism."
            )
            diagnostics.error(f"Unexpected {name}", text, (*_SASL, name))


def _given(group: Object) -> set[str]:
    """Return the attributes that are set, or may be set because they are unknown."""
    return {name for name, value in group.items() if value is not None}


def _needed(sasl: Object) -> list[str]:
    """Return the fields that the mechanism certainly needs."""
    mechanism = sasl.get("mechanism", "")
    return [name for name, field in used(SASL, mechanism, _given(sasl)).items() if mechanism in field.needed_by]


def _secrets(config: Object) -> Iterator[tuple[Field, Object, tuple[str, ...]]]:
    """Yield each secret field whose group is configured, with that group and its path."""
    for path, field in FIELDS.items():
        group: Value = config
        at = tuple(path.split(".")[:-1])
        for name in at:
            group = group.get(name) if isinstance(group, dict) else None
        if field.secret and isinstance(group, dict):
            yield field, group, at


def require_secrets(config: Object, fields: Collection[str], diagnostics: Diagnostics) -> None:
    """Report secrets that the engine needs and the configuration does not have.

    The engine keeps the secrets of a link, for example of an imported one, until `sasl`, `tls` or
    `proxy` changes. So this cannot be checked without the plan.

    Args:
        config: Configuration of the link.
        fields: Fields that the plan sends to the engine.
        diagnostics: Receives the errors.
    """
    for field, group, at in _secrets(config):
        (name, only, number), where, given = names_of(field), ".".join(at), _given(group)
        is_needed = field.required or field.goes_with in given or name in _needed(group)
        if is_needed and mask_of(f"{where}.{name}") in fields and not {name, only} & given:
            text = (
                f"A new link, and every change of `{where}`, needs a value for `{name}`. Set `{only}` with `{number}`, which "
                f"Terraform does not store, or `{name}`, which it stores in its state."
            )
            diagnostics.error(f"Missing {name}", text, at)


def _check_secret(field: Field, group: Object, at: tuple[str, ...], diagnostics: Diagnostics) -> None:
    """Check that a secret is set in only one way, and that a write-only secret has a version."""
    where, (name, only, number) = ".".join(at), names_of(field)
    value, written, version = (group.get(key) for key in (name, only, number))
    if is_known(value) and is_known(written):
        diagnostics.error(
            f"Two values for {name}", f"Set either `{name}` or `{only}` in `{where}`, not both.", (*at, only)
        )
    elif is_known(written) and version is None:
        diagnostics.error(
            f"Missing {number}",
            f"`{only}` in `{where}` needs `{number}`. Set it to 1, and raise it whenever `{only}` changes, because Terraform "
            f"cannot see changes of `{only}` itself.",
            (*at, only),
        )
    elif is_known(value) and is_known(version):
        diagnostics.error(
            f"Unexpected {number}",
            f"`{number}` in `{where}` can only be used with `{only}`. Set it to null, or set `{only}` instead of `{name}`.",
            (*at, number),
        )


def warn_of_unencrypted_secret(context: PlanContext[Session], planned: Object) -> None:
    """Warn if the plan newly sends a password or token without encryption."""
    if _sends_secret(planned) and not _sends_secret(context.prior):
        mechanism = planned["remote_cluster"]["sasl"]["mechanism"]
        what = "password" if mechanism == "PLAIN" else "token"
        context.diagnostics.warning(
            f"{what.capitalize()} is sent unencrypted",
            f"{mechanism} over SASL_PLAINTEXT sends the {what} unencrypted, so it can be read on the network. Use SASL_SSL. "
            "SCRAM-SHA-512 protects the password as well, but then the records can still be read.",
            (*_SASL, "mechanism"),
        )


def warn_of_unencrypted_registry(context: PlanContext[Session], planned: Object) -> None:
    """Warn if the plan newly sends the password of a schema registry without encryption."""
    for side in sorted(_plain_registries(planned) - _plain_registries(context.prior)):
        context.diagnostics.warning(
            "Password is sent unencrypted",
            f"The URL of the {side} schema registry begins with http, so its password can be read on the network. Use https.",
            ("schema_sync", side, "url"),
        )


def _plain_registries(state: Object | None) -> set[str]:
    sync = (state or {}).get("schema_sync")
    registries = {side: sync.get(side) for side in ("remote", "local")} if isinstance(sync, dict) else {}
    return {
        side
        for side, registry in registries.items()
        if isinstance(registry, dict) and registry.get("username") and str(registry["url"]).lower().startswith("http:")
    }


def _sends_secret(state: Object | None) -> bool:
    remote = (state or {}).get("remote_cluster")
    if not isinstance(remote, dict) or not isinstance(remote.get("sasl"), dict):
        return False
    sends = remote["sasl"].get("mechanism") in ("PLAIN", OAUTHBEARER, AWS_MSK_IAM)
    return sends and remote.get("security_protocol") == "SASL_PLAINTEXT"
