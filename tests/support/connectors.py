"""`clusterlink connect`, and an engine that accepts it."""

import secrets
import subprocess
import sys
from contextlib import contextmanager

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.devkit import ports
from tests.support import ways

_MISLED = """
import runpy, socket
wanted, instead = (int(address.rpartition(":")[2]) for address in ("{}", "{}"))
connect = socket.socket.connect
socket.socket.connect = lambda self, to: connect(self, (to[0], instead) if to[1] == wanted else to)
runpy.run_module("clusterlink_engine", run_name="__main__")
"""


class Inbound:
    """Files and addresses of an inbound link."""

    def __init__(self, directory):
        self.directory, self.port = directory, ports.free_port()
        token, issued = (
            secrets.token_urlsafe(32),
            ways.AUTHORITY.issue("engine", "127.0.0.1", "localhost", "198.18.0.2"),
        )
        self.sha256 = hash_of(token)
        files = {
            "token": f"{token}\r\n",
            "ca.pem": ways.AUTHORITY.pem,
            "tls.pem": issued.certificate,
            "tls.key": issued.key,
        }
        for name, text in files.items():
            (directory / name).write_text(text)
        tls = {"certificate_file": str(directory / "tls.pem"), "key_file": str(directory / "tls.key")}
        self.api = {"tls": tls, "connector_listen": f"127.0.0.1:{self.port}"}

    def arguments(self, allow, *, link="link", engine="", files=None):
        files = files or self.directory
        return [
            *("connect", "--link", link, "--engine", engine or f"127.0.0.1:{self.port}"),
            *(word for pattern in allow.split(",") for word in ("--allow", pattern)),
            *("--token-file", str(files / "token"), "--ca-file", str(files / "ca.pem")),
        ]

    @contextmanager
    def connector(self, allow, instead="", **options):
        """Run a connector. With `instead`, every address that it allows leads there, as at a site with other names."""
        log = self.directory / f"connector-{secrets.token_hex(3)}.log"
        with log.open("wb") as output:
            program = ["-c", _MISLED.format(allow, instead)] if instead else ["-m", "clusterlink_engine"]
            command = [sys.executable, "-P", *program, *self.arguments(allow, **options)]
            with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
                process.log = log.read_text
                try:
                    yield process
                finally:
                    process.kill()
