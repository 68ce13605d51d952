"""Rules between the security attributes of a link. Parts of a configuration may be unknown."""

from collections.abc import Collection
from typing import Final

from clusterlink_provider.framework.cty import Unknown, Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.planning import Object, is_known
from clusterlink_provider.framework.provider import PlanContext
from clusterlink_provider.resources.link.remote_cluster_schema import (
    AWS_MSK_IAM,
    GSSAPI,
    OAUTHBEARER,
    PASSWORD_MECHANISMS,
    secret_attributes,
)
from clusterlink_provider.resources.session import Session
from clusterlink_provider.resources.validators import check_address

_SERVERS: Final = ("remote_cluster", "bootstrap_servers")
_PROTOCOL: Final = ("remote_cluster", "security_protocol")
_SASL: Final = ("remote_cluster", "sasl")
_OAUTH: Final = (*_SASL, "oauth")
_TLS: Final = ("remote_cluster", "tls")
_PROXY: Final = ("remote_cluster", "proxy")

# Attributes that each mechanism requires, in addition to a secret in `password`, `keytab` or `oauth`.
_FIELDS: Final = {
    **dict.fromkeys(PASSWORD_MECHANISMS, ("username",)),
    OAUTHBEARER: ("oauth",),
    AWS_MSK_IAM: ("username", "aws_region"),
    GSSAPI: ("username",),
}
_PASSWORD: Final = secret_attributes("password")
# Further attributes that each mechanism allows.
_OPTIONAL: Final[dict[str, tuple[str, ...]]] = {
    **dict.fromkeys(PASSWORD_MECHANISMS, _PASSWORD),
    OAUTHBEARER: (),
    AWS_MSK_IAM: (*_PASSWORD, "aws_role_arn"),
    GSSAPI: (*secret_attributes("keytab"), "kerberos_service_name"),
}


def validate(config: Object, diagnostics: Diagnostics) -> None:
    """Check addresses, security protocol, `sasl`, `tls` and `proxy` against each other."""
    remote = config.get("remote_cluster")
    if not isinstance(remote, dict):
        return
    protocol = remote.get("security_protocol") or "PLAINTEXT"
    _check_servers(protocol, remote.get("bootstrap_servers"), diagnostics)
    _check_sasl(protocol, remote.get("sasl"), diagnostics)
    _check_tls(protocol, remote.get("tls"), diagnostics)
    _check_proxy(remote.get("proxy"), diagnostics)


def _check_servers(protocol: Value, servers: Value, diagnostics: Diagnostics) -> None:
    """Check that addresses with a protocol match the security protocol.

    The schema has checked the rest.
    """
    for server in servers if isinstance(servers, Collection) and isinstance(protocol, str) else ():
        if isinstance(server, str) and check_address(server, "", _SERVERS, Diagnostics()):
            check_address(server, protocol, _SERVERS, diagnostics)


def _check_sasl(protocol: Value, sasl: Value, diagnostics: Diagnostics) -> None:
    if isinstance(sasl, Unknown):
        return
    if sasl is None:
        if isinstance(protocol, str) and protocol.startswith("SASL_"):
            diagnostics.error(
                "Missing sasl",
                f"The security protocol {protocol} needs `sasl` in `remote_cluster`. Set a mechanism and its credentials.",
                _PROTOCOL,
            )
        return
    if isinstance(protocol, str) and not protocol.startswith("SASL_"):
        diagnostics.error(
            "Unexpected sasl",
            f"The security protocol {protocol} does not use `sasl`. Set `security_protocol` in `remote_cluster` to "
            '"SASL_SSL" or "SASL_PLAINTEXT", or remove `sasl`.',
            _SASL,
        )
    mechanism = sasl.get("mechanism")
    if isinstance(mechanism, str) and mechanism in _FIELDS:
        _check_fields(mechanism, sasl, diagnostics)
    oauth = sasl.get("oauth")
    if isinstance(oauth, dict):
        _check_secret(oauth, "client_secret", _OAUTH, diagnostics)
    _check_secret(sasl, "password", _SASL, diagnostics)
    _check_secret(sasl, "keytab", _SASL, diagnostics)


def _check_fields(mechanism: str, sasl: Object, diagnostics: Diagnostics) -> None:
    """Check that all attributes of the mechanism are set, and none of another mechanism."""
    wanted = _FIELDS[mechanism]
    role = sasl.get("aws_role_arn") if mechanism == AWS_MSK_IAM else None
    for name in ("username", "oauth", "aws_region"):
        if name in wanted and sasl.get(name) is None and (role is None or name != "username"):
            diagnostics.error(
                f"Missing {name}", f"The mechanism {mechanism} needs `{name}` in `remote_cluster.sasl`.", _SASL
            )
        elif name not in wanted and is_known(sasl.get(name)):
            _report_unexpected(mechanism, name, diagnostics)
    for name in dict.fromkeys(name for names in _OPTIONAL.values() for name in names):
        if name not in _OPTIONAL[mechanism] and is_known(sasl.get(name)):
            _report_unexpected(mechanism, name, diagnostics)
    for name in ("username", *_PASSWORD):
        if is_known(role) and is_known(sasl.get(name)):
            text = f"A role replaces the access key. Remove `{name}` or `aws_role_arn` from `remote_cluster.sasl`."
            diagnostics.error(f"Unexpected {name}", text, (*_SASL, name))


def _check_proxy(proxy: Value, diagnostics: Diagnostics) -> None:
    if not isinstance(proxy, dict):
        return
    if proxy.get("username") is None and any(is_known(proxy.get(name)) for name in _PASSWORD):
        diagnostics.error("Missing username", "The password in `remote_cluster.proxy` needs `username`.", _PROXY)
    _check_secret(proxy, "password", _PROXY, diagnostics)


def _report_unexpected(mechanism: str, name: str, diagnostics: Diagnostics) -> None:
    text = f"The mechanism {mechanism} does not use `{name}`. Remove it from `remote_cluster.sasl`, or use another mechanism."
    diagnostics.error(f"Unexpected {name}", text, (*_SASL, name))


def require_secrets(config: Object, fields: Collection[str], diagnostics: Diagnostics) -> None:
    """Report secrets that the engine needs and the configuration does not have.

    The engine keeps the secrets of a link, for example of an imported one, until `sasl`, `tls` or
    `proxy` changes. So this cannot be checked without the plan.

    Args:
        config: Configuration of the link.
        fields: Fields that the plan sends to the engine.
        diagnostics: Receives the errors.
    """
    remote = config.get("remote_cluster")
    sasl, tls, proxy = (remote.get(name) if isinstance(remote, dict) else None for name in ("sasl", "tls", "proxy"))
    if "remote_cluster.sasl" in fields and isinstance(sasl, dict):
        oauth = sasl.get("oauth")
        if isinstance(oauth, dict):
            _require_secret(oauth, "client_secret", _OAUTH, diagnostics)
        elif sasl.get("mechanism") == GSSAPI:
            _require_secret(sasl, "keytab", _SASL, diagnostics)
        elif (
            sasl.get("mechanism") != OAUTHBEARER
            and is_known(sasl.get("mechanism"))
            and sasl.get("aws_role_arn") is None
        ):
            _require_secret(sasl, "password", _SASL, diagnostics)
    if "remote_cluster.tls" in fields and isinstance(tls, dict) and tls.get("certificate_pem") is not None:
        _require_secret(tls, "key_pem", _TLS, diagnostics)
    if "remote_cluster.proxy" in fields and isinstance(proxy, dict) and proxy.get("username") is not None:
        _require_secret(proxy, "password", _PROXY, diagnostics)


def _require_secret(group: Object, name: str, at: tuple[str, ...], diagnostics: Diagnostics) -> None:
    value, only, number = secret_attributes(name)
    if group.get(value) is None and group.get(only) is None:
        where = ".".join(at)
        text = (
            f"A new link, and every change of `{where}`, needs a value for `{name}`. Set `{only}` with `{number}`, which "
            f"Terraform does not store, or `{name}`, which it stores in its state."
        )
        diagnostics.error(f"Missing {name}", text, at)


def _check_tls(protocol: Value, tls: Value, diagnostics: Diagnostics) -> None:
    if tls is None or isinstance(tls, Unknown):
        return
    if isinstance(protocol, str) and not protocol.endswith("SSL"):
        diagnostics.error(
            "Unexpected tls",
            f"The security protocol {protocol} does not use `tls`. Set `security_protocol` in `remote_cluster` to "
            '"SSL" or "SASL_SSL", or remove `tls`.',
            _TLS,
        )
    has_key = tls.get("key_pem") is not None or tls.get("key_pem_wo") is not None
    if has_key and tls.get("certificate_pem") is None:
        diagnostics.error(
            "Missing certificate",
            "The private key in `remote_cluster.tls` needs its certificate. Set `certificate_pem`.",
            _TLS,
        )
    _check_secret(tls, "key_pem", _TLS, diagnostics)


def _check_secret(group: Object, name: str, at: tuple[str, ...], diagnostics: Diagnostics) -> None:
    """Check that a secret is set in only one way, and that a write-only secret has a version."""
    where, (_, only, number) = ".".join(at), secret_attributes(name)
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
            f"`{number}` in `{where}` can only be used with `{only}`. Remove it, or set `{only}` instead of `{name}`.",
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


def _sends_secret(state: Object | None) -> bool:
    remote = (state or {}).get("remote_cluster")
    if not isinstance(remote, dict) or not isinstance(remote.get("sasl"), dict):
        return False
    sends = remote["sasl"].get("mechanism") in ("PLAIN", OAUTHBEARER, AWS_MSK_IAM)
    return sends and remote.get("security_protocol") == "SASL_PLAINTEXT"
