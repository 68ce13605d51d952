"""Keep tests on loopback. Only downloads of packages leave the machine."""

import ipaddress
import os
import socket
from unittest.mock import patch

from clusterlink_engine.devkit import jars

# For engine processes: the resolver of the GNU C library then fails at once, without a query.
WITHOUT_DNS = {"RES_OPTIONS": "attempts:0"}

_resolve_name = socket.getaddrinfo


def _is_address(name):
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True


def _without_dns(host, *arguments, **options):
    name = host.decode() if isinstance(host, bytes) else host
    if name not in (None, "", "localhost") and not _is_address(name):
        name.encode("idna")  # Raises for an impossible name, as the real function does.
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    return _resolve_name(host, *arguments, **options)


def install():
    """Let this process resolve no name but localhost, and keep the programs that it starts from calling home."""
    for name in [name for name in os.environ if name.startswith("AWS_") and name != "AWS_CA_BUNDLE"]:
        del os.environ[name]
    os.environ.update(
        CHECKPOINT_DISABLE="1", AWS_EC2_METADATA_DISABLED="true", SE_AVOID_STATS="true", SE_OFFLINE="true"
    )
    socket.getaddrinfo = _without_dns
    jars._resolve = patch("socket.getaddrinfo", _resolve_name)(jars._resolve)
