"""A schema registry in memory, which behaves like Confluent's.

`tests/integration/schemas/test_registry_contract.py` compares them.
No registry with the mode IMPORT can be installed from a package. This one does not parse schemas, apart from JSON.
"""

import hashlib
import json
import re
import socket
import threading
import time
import uuid
from base64 import b64encode
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

from clusterlink_engine.devkit import ports

_MAX_PAGE = 1000
_CONTENT = ("schema", "schemaType", "references", "metadata", "ruleSet")


class RefusalError(Exception):
    def __init__(self, code, message):
        super().__init__(message)
        self.code = code


def _context(subject):
    found = re.match(r":(\.[^:]*):", subject)
    return found[1] if found and found[1] != "." else "."


def _scope_of(subject):
    return "" if _context(subject) == "." else f":{_context(subject)}:"


def _is_set(query, name):
    return query.get(name, "").lower() == "true"


class Schemas:
    """Content of a registry, and its API without HTTP.

    Attributes:
        keeps_ids: False for a registry that accepts the mode IMPORT, and then ignores ids.
        has_modes: False for one without any mode.
        lists_versions: False for one whose `/schemas` has no subjects and ids.
        marks_deleted: False for one whose versions do not say whether they are deleted.
    """

    def __init__(self):
        self.keeps_ids = self.has_modes = self.lists_versions = self.marks_deleted = True
        self.lock = threading.RLock()
        self.subjects, self.modes, self.levels = {}, {}, {}
        self._by_id, self._highest = {}, {}

    def call(self, method, parts, query, body):
        with self.lock:
            match method, parts:
                case "GET", ["contexts"]:
                    return sorted({".", *self._highest})
                case "GET", ["subjects"]:
                    return [name for name in self._names(query, ":*:") if self._versions(name, query)]
                case "GET", ["schemas"]:
                    return self._page(query)
                case "GET", ["schemas", "ids", number]:
                    return self.by_id(int(number), query.get("subject", ""))
                case "GET", ["schemas", "guids", guid]:
                    return self._by_guid(guid)
                case _, ["subjects", subject, *rest]:
                    return self._of_subject(method, subject.removeprefix(":.:"), rest, query, body)
                case _, ["mode", *scope] if self.has_modes:
                    return self._mode(method, "".join(scope), query, body)
                case _, ["config", *scope]:
                    return self._level(method, "".join(scope), body)
            raise RefusalError(404, "HTTP 404 Not Found")

    def by_id(self, number, subject=""):
        for stored in self._by_id.get((_context(subject), number), ()):
            return {name: stored[name] for name in (*_CONTENT, "guid") if name in stored}
        raise RefusalError(40403, f"Schema {number} not found")

    def mode_of(self, subject):
        return self.modes.get(subject) or self.modes.get(_scope_of(subject), "READWRITE")

    def register(self, subject, body):
        """Register a version, with or without its id, and return it."""
        with self.lock:
            content, versions = self._content(subject, body), self.subjects.get(subject, {})
            wanted_id, number = (body.get("id"), body.get("version")) if self.keeps_ids else (None, None)
            for stored in versions.values():
                is_same = not stored["deleted"] and stored["guid"] == content["guid"]
                if is_same and wanted_id in (None, stored["id"]) and number in (None, stored["version"]):
                    return stored
            if self.keeps_ids and self.mode_of(subject) != ("READWRITE" if wanted_id is None else "IMPORT"):
                raise RefusalError(42205, f"Subject {subject} is in the mode {self.mode_of(subject)}")
            context = _context(subject)
            if wanted_id is None:
                known = (
                    at
                    for (within, at), some in self._by_id.items()
                    if within == context and some[0]["guid"] == content["guid"]
                )
                wanted_id = max(known, default=self._highest.get(context, 0) + 1)
            elif any(each["guid"] != content["guid"] for each in self._by_id.get((context, wanted_id), ())):
                raise RefusalError(42205, f"Overwrite new schema with id {wanted_id} is not permitted.")
            number = number or max(versions, default=0) + 1
            for old in list(versions.values()):
                is_replaced = old["deleted"] and old["id"] == wanted_id and old["version"] < number
                if old["version"] == number or (is_replaced and not self._referrers(old, with_deleted=True)):
                    self._remove(old)
            stored = {"subject": subject, "version": number, "id": wanted_id, "deleted": False, **content}
            self.subjects.setdefault(subject, {})[number] = stored
            self._by_id.setdefault((context, wanted_id), []).append(stored)
            self._highest[context] = max(self._highest.get(context, 0), wanted_id)
            return stored

    def _content(self, subject, body):
        content = {"schemaType": "AVRO"} | {name: body[name] for name in _CONTENT if body.get(name)}
        try:
            if content["schemaType"] != "PROTOBUF":
                content["schema"] = json.dumps(json.loads(content["schema"]), separators=(",", ":"))
        except (KeyError, ValueError):
            raise RefusalError(42201, "Invalid schema") from None
        for reference in content.get("references", ()):
            if reference["version"] not in self.subjects.get(self._referenced(subject, reference), {}):
                raise RefusalError(42201, f"Invalid schema: no reference {reference['subject']}")
        digest = hashlib.sha256(json.dumps(content, sort_keys=True).encode()).digest()
        return content | {"guid": str(uuid.UUID(bytes=digest[:16]))}

    @staticmethod
    def _referenced(subject, reference):
        name = reference["subject"]
        return name.removeprefix(":.:") if name.startswith(":.") else _scope_of(subject) + name

    def _referrers(self, stored, *, with_deleted):
        return [
            other
            for versions in self.subjects.values()
            for other in versions.values()
            for reference in other.get("references", ())
            if (self._referenced(other["subject"], reference), reference["version"])
            == (stored["subject"], stored["version"])
            if with_deleted or not other["deleted"]
        ]

    def _remove(self, stored):
        key = _context(stored["subject"]), stored["id"]
        del self.subjects[stored["subject"]][stored["version"]]
        self._by_id[key].remove(stored)
        if not self._by_id[key]:
            del self._by_id[key]

    def _by_guid(self, guid):
        for some in self._by_id.values():
            if some[0]["guid"] == guid:
                return some[0]
        raise RefusalError(40403, "Schema not found")

    def _names(self, query, default):
        prefix = query.get("subjectPrefix", default)
        in_context = (name for name in self.subjects if prefix == ":*:" or _context(name) == _context(prefix))
        return sorted(name for name in in_context if prefix == ":*:" or name.startswith(prefix))

    def _versions(self, subject, query):
        every = (stored for _, stored in sorted(self.subjects.get(subject, {}).items()))
        return [stored for stored in every if _is_set(query, "deleted") or not stored["deleted"]]

    def _shown(self, stored):
        return {name: value for name, value in stored.items() if self.marks_deleted or name != "deleted"}

    def _page(self, query):
        newest = slice(-1, None) if _is_set(query, "latestOnly") else slice(None)
        found = [stored for name in self._names(query, "") for stored in self._versions(name, query)[newest]]
        first, limit = int(query.get("offset", 0)), min(int(query.get("limit", _MAX_PAGE)), _MAX_PAGE)
        page = found[first : first + limit]
        return [self._shown(stored) if self.lists_versions else {"schema": stored["schema"]} for stored in page]

    def _of_subject(self, method, subject, rest, query, body):
        if (method, rest) == ("POST", ["versions"]):
            return self.register(subject, body)
        if method == "DELETE":
            return self._delete(subject, rest[1:], _is_set(query, "permanent"))
        versions = self._versions(subject, query)
        if not versions:
            raise RefusalError(40401, f"Subject '{subject}' not found.")
        if rest == ["versions"]:
            return [stored["version"] for stored in versions]
        if method == "POST":
            guid = self._content(subject, body)["guid"]
            found = sorted(
                (stored for stored in versions if stored["guid"] == guid), key=lambda each: not each["deleted"]
            )
        else:
            found = [stored for stored in versions if rest[1] in ("latest", str(stored["version"]))]
        if not found:
            raise RefusalError(40403 if method == "POST" else 40402, "Not found")
        return self._shown(found[-1])

    def _delete(self, subject, numbers, is_permanent):
        versions = self._versions(subject, {"deleted": "true"})
        chosen = [stored for stored in versions if not numbers or str(stored["version"]) in numbers]
        if not chosen:
            raise RefusalError(40402 if versions else 40401, "Not found")
        if self.mode_of(subject) == "READONLY":
            raise RefusalError(42205, f"Subject {subject} is in read-only mode")
        if is_permanent != all(stored["deleted"] for stored in chosen):
            raise RefusalError(40407 if is_permanent else 40406, "It was not deleted first, or is deleted already")
        if any(self._referrers(stored, with_deleted=is_permanent) for stored in chosen):
            raise RefusalError(42206, "One or more references exist to the schema")
        for stored in chosen:
            stored["deleted"] = True
            if is_permanent:
                self._remove(stored)
        if not self._versions(subject, {}):
            self.modes.pop(subject, None)
            self.levels.pop(subject, None)
        return int(numbers[0]) if numbers else [stored["version"] for stored in chosen]

    def _mode(self, method, scope, query, body):
        if method == "PUT":
            is_filled = any(name == scope or _scope_of(name) == scope for name in self.subjects)
            if body["mode"] == "IMPORT" != self.mode_of(scope) and is_filled and not _is_set(query, "force"):
                raise RefusalError(42205, "Cannot import since found existing subjects")
            self.modes[scope] = body["mode"]
        if scope and scope not in self.modes:
            raise RefusalError(40409 if method == "GET" else 40401, "No mode of its own")
        return {"mode": self.modes.pop(scope) if method == "DELETE" else self.modes.get(scope, "READWRITE")}

    def _level(self, method, scope, body):
        if method != "GET" and self.mode_of(scope) == "READONLY":
            raise RefusalError(42205, f"Subject {scope} is in read-only mode")
        if method == "PUT":
            self.levels[scope] = body["compatibility"]
            return body
        if scope and scope not in self.levels:
            raise RefusalError(40408 if method == "GET" else 40401, "No compatibility of its own")
        level = self.levels.pop(scope, "BACKWARD") if method == "DELETE" else self.levels.get(scope, "BACKWARD")
        return {"compatibilityLevel": level}


class FakeRegistry:
    """HTTP server of a registry on the loopback interface. A context manager.

    Attributes:
        schemas: Its content, which outlasts `stop`.
        requests: Method and path of each request.
        delay: Seconds before each response.
        fault: Called with method and path before each request. It may block, or return status, headers and body.
    """

    def __init__(self, login="", tls=None):
        self.schemas = Schemas()
        self.requests, self.delay, self.fault = [], 0.0, lambda *_: None
        self.login, self.port = login, 0
        self._tls = tls
        self._server = None
        self._connections = set()

    @property
    def url(self):
        return f"{'https' if self._tls else 'http'}://127.0.0.1:{self.port}"

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def start(self):
        if self._server is not None:
            return
        registry = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def handle(self):
                registry._connections.add(self.connection)
                with suppress(OSError):
                    super().handle()
                registry._connections.discard(self.connection)

            def respond(self):
                registry._respond(self)

            do_GET = do_PUT = do_POST = do_DELETE = respond  # noqa: N815 - the names that the server calls

            def log_message(self, *_):
                pass

        class Server(ThreadingHTTPServer):
            request_queue_size = 128

        self._server = Server(("127.0.0.1", self.port or ports.free_port()), Handler)
        self.port = self._server.server_address[1]
        if self._tls is not None:
            self._server.socket = self._tls.wrap_socket(self._server.socket, True, do_handshake_on_connect=False)
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()

    def stop(self):
        if self._server is not None:
            self._server.shutdown()
            self._server.server_close()
            self._server = None
        for connection in list(self._connections):
            with suppress(OSError):
                socket.socket.shutdown(connection, socket.SHUT_RDWR)

    def writes(self):
        """Return the requests that could change something."""
        return [
            (method, path)
            for method, path in self.requests
            if method != "GET" and not re.match(r"/subjects/[^/]+$", path)
        ]

    def _respond(self, request):
        url, sent = urlsplit(request.path), request.rfile.read(int(request.headers.get("Content-Length", 0)))
        self.requests.append((request.command, url.path))
        time.sleep(self.delay)
        status, headers, body = self.fault(request.command, url.path) or self._result(request, url, sent)
        request.send_response(status)
        for name, value in {"Content-Type": "application/json", "Content-Length": len(body), **headers}.items():
            request.send_header(name, value)
        request.end_headers()
        request.wfile.write(body)

    def _result(self, request, url, sent):
        try:
            if (
                self.login
                and request.headers.get("Authorization") != f"Basic {b64encode(self.login.encode()).decode()}"
            ):
                raise RefusalError(401, "Unauthorized")
            parts = [unquote(part) for part in url.path.strip("/").split("/")]
            query = dict(parse_qsl(url.query, keep_blank_values=True))
            with self.schemas.lock:
                return (
                    200,
                    {},
                    json.dumps(self.schemas.call(request.command, parts, query, json.loads(sent or "{}"))).encode(),
                )
        except RefusalError as error:
            return refusal(error.code, str(error))


def refusal(code, message="Refused", **headers):
    """Return the response for an error code of a registry."""
    return int(str(code)[:3]), headers, json.dumps({"error_code": code, "message": message}).encode()
