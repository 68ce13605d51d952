"""Parsing of the addresses of brokers and schema registries, in the forms that users copy from other tools."""

import re
from collections.abc import Iterable

from clusterlink_proto.link.security import SECURITY_PROTOCOLS

_SCHEME = re.compile(r"([^:/\[\]]*)://(.*)", re.DOTALL)
_ADDRESS = re.compile(r"(?P<host>[\w.-]{1,253}|\[[0-9A-Fa-f:.]*:[0-9A-Fa-f:.]*(%[\w.-]+)?\]):(?P<port>[0-9]{1,5})")
_HARMLESS = re.compile(r"(\w*://)?([\w.-]*(:-?[0-9]{0,6})?|\[?[0-9A-Fa-f.]*(:[0-9A-Fa-f.]*){2,}\]?(:[0-9]*)?)/?")
_URL = re.compile(r"(?i:https?)://(?P<address>[^/]+)(/[\w~%-][\w.~%-]*)*/?", re.ASCII)


def bootstrap_addresses(servers: Iterable[str], protocol: str) -> tuple[str, ...]:
    """Return the addresses, each as `host:port` or `[IPv6 address]:port`.

    Each string may contain several addresses, separated by commas. An address may begin with the
    security protocol (`SASL_SSL://`) and end with a slash.

    Args:
        servers: Strings from the user.
        protocol: Security protocol of the cluster. If it is empty, an address may begin with any
            protocol.

    Raises:
        ValueError: An address is invalid, or there is none. The message contains the correction.
    """
    texts = [part.strip() for server in servers for part in server.split(",")]
    if any("@" in text for text in texts):  # A password can contain commas, so no part is shown.
        raise ValueError(
            'An address with "@" is not of the form host:port; remove the user name and password, and set them as '
            "SASL credentials"
        )
    found = tuple(_address(text, protocol) for text in texts if text)
    if not found:
        raise ValueError('The list of addresses is empty; add at least one, such as "broker-1:9092"')
    return found


def check_registry_url(url: str) -> None:
    """Raise ValueError unless the URL of a schema registry is valid. No message repeats it, because it may have a password."""
    if not url:
        raise ValueError("the URL is missing; set it for both registries")
    if "@" in url:
        raise ValueError("the URL must not contain a login; set the user name and the password separately")
    if "," in url:
        raise ValueError("the URL has a comma; name one server of the registry, or its load balancer")
    match = _URL.fullmatch(url) if url.isascii() else None
    address = match["address"] if match is not None else ""
    parts = _ADDRESS.fullmatch(address) or _ADDRESS.fullmatch(f"{address}:80")
    if parts is None or not 0 < int(parts["port"]) < 65536:
        raise ValueError("the URL is not of the form https://HOST[:PORT][/PATH], or the same with http")


def quoted(address: str) -> str:
    """Return an invalid address for an error message, unless it has parts that could be a secret."""
    return f'"{address}"' if _HARMLESS.fullmatch(address) else "An address (not shown, because it may contain a secret)"


def _address(text: str, protocol: str) -> str:
    scheme = _SCHEME.fullmatch(text)
    address = (scheme[2] if scheme is not None else text).removesuffix("/")
    match = _ADDRESS.fullmatch(address)
    if match is None or not 0 < int(match["port"]) < 65536:
        raise ValueError(f"{quoted(text)} is not of the form host:port; {_correction(address)}")
    if scheme is None:
        return address
    name = scheme[1].upper()
    if name not in SECURITY_PROTOCOLS:
        raise ValueError(f'{quoted(text)} does not begin with a security protocol; write "{address}"')
    if protocol and name != protocol:
        raise ValueError(
            f'"{text}" does not fit the security protocol {protocol}; set the security protocol to {name}, or write "{address}"'
        )
    return address


def _correction(address: str) -> str:
    if address.count(":") > 1 and not address.startswith("["):
        return 'write an IPv6 address in brackets, such as "[2001:db8::1]:9092"'
    if re.fullmatch(r"[\w.-]+", address):
        return f'add the port, such as "{address}:9092"'
    return 'write it as "broker-1:9092", with a port from 1 to 65535'
