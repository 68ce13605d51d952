"""Schema registries for tests, and what applications do with them.

With CLUSTERLINK_TEST_REGISTRY, the tests that use `start_registry` run against a real registry instead of the fake. It names
a program that takes bootstrap servers, a port and a name for the topic and group, and serves on the loopback interface.
"""

import json
import os
import secrets
import select
import socket
import socketserver
import subprocess
import threading
import time
import urllib.error
import urllib.request
from contextlib import contextmanager, suppress
from types import SimpleNamespace
from urllib.parse import quote

from clusterlink_engine.devkit import ports
from clusterlink_proto import v1
from tests.support.fake_registry import FakeRegistry
from tests.support.waiting import wait_until

REAL = os.environ.get("CLUSTERLINK_TEST_REGISTRY", "")


def avro(name, *fields, **types):
    """Return an Avro record. Its plain fields are optional, so that any two versions are compatible."""
    optional = [{"name": field, "type": "string", "default": ""} for field in fields]
    typed = [{"name": field, "type": ["null", kind], "default": None} for field, kind in types.items()]
    return json.dumps({"type": "record", "name": name, "fields": optional + typed}, separators=(",", ":"))


class Api:
    """Requests to a registry, written independently of the engine's client."""

    def __init__(self, server):
        self.server = server
        self.url = server.url

    def call(self, method, *parts, body=None, query=""):
        """Return the content of the response, or the registry's error code."""
        url = f"{self.url}/{'/'.join(quote(str(part), safe='') for part in parts)}?{query}"
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=method)  # noqa: S310
        try:
            with urllib.request.urlopen(request, timeout=30) as response:  # noqa: S310 - a server of the test
                return json.load(response)
        except urllib.error.HTTPError as error:
            with error:
                return json.load(error)["error_code"]

    def post(self, subject, schema, **more):
        return self.call("POST", "subjects", subject, "versions", body={"schema": schema, **more})

    def register(self, subject, schema, **more):
        """Register a schema, and return its id."""
        response = self.post(subject, schema, **more)
        assert isinstance(response, dict), f"{subject}: {response}"
        return response["id"]

    def schema(self, number, subject=""):
        """Return the schema with an id, or None."""
        response = self.call("GET", "schemas", "ids", number, query=f"subject={quote(subject)}" if subject else "")
        return response["schema"] if isinstance(response, dict) else None

    def ids(self, subject, *, deleted=False):
        """Return the ids of a subject by version."""
        query = f"deleted={str(deleted).lower()}"
        numbers = self.call("GET", "subjects", subject, "versions", query=query)
        found = {
            number: self.call("GET", "subjects", subject, "versions", number, query=query)
            for number in _listed(numbers)
        }
        return {number: version["id"] for number, version in found.items() if isinstance(version, dict)}

    def subjects(self):
        return self.call("GET", "subjects", query="deleted=true")

    def mode(self, *scope):
        response = self.call("GET", "mode", *scope)
        return response["mode"] if isinstance(response, dict) else None

    def set_mode(self, mode, *scope):
        return self.call("PUT", "mode", *scope, body={"mode": mode}, query="force=true")

    def level(self, *scope):
        response = self.call("GET", "config", *scope)
        return response["compatibilityLevel"] if isinstance(response, dict) else None

    def set_level(self, level, *scope):
        self.call("PUT", "config", *scope, body={"compatibility": level})

    def delete(self, subject, number=None, *, permanent=False):
        version = () if number is None else ("versions", number)
        return self.call("DELETE", "subjects", subject, *version, query=f"permanent={str(permanent).lower()}")


def _listed(response):
    return response if isinstance(response, list) else []


class _RealRegistry:
    def __init__(self, bootstrap):
        port = ports.free_port()
        self.url = f"http://127.0.0.1:{port}"
        self._command = [REAL, bootstrap, str(port), f"registry-{secrets.token_hex(4)}"]
        self._process = None

    def start(self):
        self._process = subprocess.Popen(self._command, stdout=subprocess.DEVNULL)
        wait_until(self._responds, "the registry", deadline=180)

    def stop(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def _responds(self):
        with suppress(OSError):
            return Api(self).set_level("BACKWARD") is None and Api(self).level() == "BACKWARD"


@contextmanager
def registry(bootstrap):
    """Provide the API of an empty registry. `bootstrap` returns the brokers for a real one."""
    server = _RealRegistry(bootstrap()) if REAL else FakeRegistry()
    try:
        server.start()
        yield Api(server)
    finally:
        server.stop()


@contextmanager
def delayed(api, milliseconds):
    """Provide another address of a registry, at which each request takes longer."""
    port = int(api.url.rpartition(":")[2])

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", port)) as server, suppress(OSError):
                peers, has_responded = {self.request: server, server: self.request}, True
                for peer in peers:
                    peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                while data := (sender := select.select(peers, (), ())[0][0]).recv(1 << 20):
                    time.sleep(milliseconds / 1000 * (has_responded and sender is self.request))
                    has_responded = sender is server
                    peers[sender].sendall(data)

    class Server(socketserver.ThreadingTCPServer):
        request_queue_size, daemon_threads = 128, True

    with Server(("127.0.0.1", 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            yield SimpleNamespace(url=f"http://127.0.0.1:{relay.server_address[1]}")
        finally:
            relay.shutdown()


def schema_sync(remote, local, **more):
    """Return the settings of a link between two registries."""
    sides = {"remote": v1.SchemaRegistry(url=remote.url), "local": v1.SchemaRegistry(url=local.url)}
    return v1.SchemaSync(**{"interval_ms": 1000, **sides, **more})


def task_errors(engine, link="link"):
    """Return the errors and notes of the schema sync by their codes."""
    tasks = engine.links.GetLink(v1.GetLinkRequest(name=link), timeout=30).tasks
    return {error.code: error.message for task in tasks if task.name == "SchemaSync" for error in task.errors}
