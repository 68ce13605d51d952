"""A real Kerberos KDC (MIT) on loopback, with a realm of its own."""

import os
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import pytest

from clusterlink_engine.devkit import ports
from tests.support import programs
from tests.support.waiting import wait_until

REALM = "TESTS.EXAMPLE"

needs_kerberos = pytest.mark.needs("gssapi", "krb5kdc", "kdb5_util", "kadmin.local")


class Kdc:
    """KDC that can be stopped and started again.

    Attributes:
        config: Its krb5.conf.
    """

    def __init__(self, directory: Path) -> None:
        self.config = directory / "krb5.conf"
        self._directory = directory
        self._port = ports.free_port()
        self._process: subprocess.Popen[bytes] | None = None
        address = f"127.0.0.1:{self._port}"
        # Without the small clock skew, an expired ticket would be accepted for five more minutes.
        self.config.write_text(
            f"[libdefaults]\ndefault_realm = {REALM}\nclockskew = 2\nrdns = false\ndns_canonicalize_hostname = false\n"
            f"dns_lookup_kdc = false\ndns_lookup_realm = false\n[realms]\n{REALM} = {{\nkdc = {address}\n}}\n"
        )
        (directory / "kdc.conf").write_text(
            f"[realms]\n{REALM} = {{\nkdc_listen = {address}\nkdc_tcp_listen = {address}\n"
            f"database_name = {directory}/database\nkey_stash_file = {directory}/stash\n}}\n"
            f"[logging]\ndefault = FILE:{directory}/log\n"
        )

    @contextmanager
    def running(self) -> Iterator["Kdc"]:
        """Run it. Meanwhile this process and those that it starts use its realm."""
        profiles = {"KRB5_CONFIG": str(self.config), "KRB5_KDC_PROFILE": str(self._directory / "kdc.conf")}
        with patch.dict(os.environ, profiles):
            subprocess.run(
                [programs.require("kdb5_util"), "create", "-s", "-P", "of-this-test"], check=True, capture_output=True
            )
            try:
                self.start()
                yield self
            finally:
                self.stop()

    def start(self) -> None:
        self._process = subprocess.Popen([programs.require("krb5kdc"), "-n"], stderr=subprocess.DEVNULL)
        wait_until(self._listens, "the KDC to listen")

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def keytab(self, principal: str, ticket_seconds: int = 3600) -> Path:
        """Create a principal, or give it a new key, and return its keytab."""
        path = self._directory / f"{principal.replace('/', '-')}.keytab"
        path.unlink(missing_ok=True)
        for query in (f'addprinc -randkey -maxlife "{ticket_seconds} seconds"', f"ktadd -k {path}"):
            subprocess.run(
                [programs.require("kadmin.local"), "-q", f"{query} {principal}"], check=True, capture_output=True
            )
        return path

    def logins(self, principal: str) -> int:
        """Return how often a principal got a ticket for its keytab."""
        lines = (self._directory / "log").read_text().splitlines()
        return sum("AS_REQ" in line and "ISSUE" in line and f" {principal}@" in line for line in lines)

    def _listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self._port)) == 0
