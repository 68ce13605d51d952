"""Client for the API of Confluent Schema Registry, which other registries offer too."""

import asyncio
import json
import math
import time
from base64 import b64encode
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus
from typing import Annotated, Any, TypeVar
from urllib.parse import quote, urlencode

from pydantic import BaseModel, Field, TypeAdapter, ValidationError

from clusterlink_engine.base.errors import ClusterlinkError, NotLeadingError, Side
from clusterlink_engine.base.printable import duration, printable, without_secrets
from clusterlink_engine.model.links import LinkSpec
from clusterlink_engine.model.schema_sync import Registry
from clusterlink_engine.schemas.versions import Version, qualified, split
from clusterlink_engine.security.http import MAX_CONNECTIONS, Http, HttpError, Response, TooLargeError
from clusterlink_engine.security.proxy import Proxy
from clusterlink_engine.sync.task import REGISTRY_REFUSED, REGISTRY_UNAVAILABLE, REGISTRY_UNSUITABLE
from clusterlink_engine.wire.dialing import Dialer

Result = TypeVar("Result")

IMPORT, READWRITE = "IMPORT", "READWRITE"

_MEDIA_TYPE = "application/vnd.schemaregistry.v1+json"
_MAX_QUOTED = 300

# Limits for one response.
_MAX_BYTES = 16 * 1024 * 1024
_MAX_VALUES = 500_000
_TOTAL_SECONDS = 30.0

# A request waits this long for a registry that has asked for a pause. The pause itself may last longer.
_MAX_WAIT_SECONDS, _MAX_PAUSE_SECONDS = 10.0, 600.0
_MAX_ATTEMPTS = 10

_ABSENT = (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.NOT_IMPLEMENTED)


class RegistryError(ClusterlinkError):
    """A registry cannot be used, or refuses a request. The reason is the code of a task's error.

    Attributes:
        side: Cluster to which the registry belongs.
        status: HTTP status of the response. 0 if there was none.
    """

    def __init__(self, message: str, *, side: Side, reason: str, status: int = 0) -> None:
        super().__init__(message)
        self.side = side
        self.reason = reason
        self.status = status

    @property
    def is_about_one_subject(self) -> bool:
        """Whether requests for other subjects may still succeed."""
        return self.reason == REGISTRY_REFUSED and self.status != HTTPStatus.UNAUTHORIZED


class _Refusal(BaseModel):
    error_code: int
    message: str


class _Id(BaseModel):
    id: int


class _Mode(BaseModel):
    mode: str = Field(pattern=r"^[A-Z_]{1,40}$")


class _Config(BaseModel):
    level: str | None = Field(default=None, alias="compatibilityLevel", pattern=r"^[A-Z_]{1,40}$")


# Without `fail_fast`, a list of a million wrong entries would get a million errors, which take a gigabyte.
_NAMES = TypeAdapter[list[str]](Annotated[list[str], Field(fail_fast=True)])
_NUMBERS = TypeAdapter[list[int]](Annotated[list[int], Field(fail_fast=True)])
_VERSIONS = TypeAdapter[list[Version]](Annotated[list[Version], Field(fail_fast=True)])
_VERSION, _ID, _MODE, _CONFIG = TypeAdapter(Version), TypeAdapter(_Id), TypeAdapter(_Mode), TypeAdapter(_Config)
_ANYTHING = TypeAdapter[Any](Any)


async def _never() -> bool:
    return False


class RegistryClient:
    """Requests to one registry. Each method raises RegistryError if it fails.

    Attributes:
        side: Cluster to which the registry belongs.
        requests: Number of requests that were sent.
        sizes: Size of the versions that the engine keeps in memory, by context.
    """

    def __init__(
        self, side: Side, settings: Registry, proxy: Proxy | None, may_write: Callable[[], Awaitable[bool]] = _never
    ) -> None:
        """Configure the client. `may_write` is asked before each request that changes something."""
        self.side = side
        self.requests = 0
        self.sizes: dict[str, int] = {}
        self._settings = settings
        self._may_write = may_write
        tls = settings.tls.pems if settings.uses_tls else None
        self._http = Http(Dialer(proxy).connect, tls, max_bytes=_MAX_BYTES, total_seconds=_TOTAL_SECONDS)
        self._in_flight = asyncio.Semaphore(MAX_CONNECTIONS)
        self._paused_until = 0.0
        self._ignores_ids = False
        self._login = f"{settings.username}:{settings.password}" if settings.username else ""
        self._headers = {"Accept": f"{_MEDIA_TYPE}, application/json", "Content-Type": _MEDIA_TYPE}
        if self._login:
            self._headers["Authorization"] = f"Basic {b64encode(self._login.encode()).decode()}"

    @classmethod
    def of(cls, link: LinkSpec, side: Side, may_write: Callable[[], Awaitable[bool]] = _never) -> "RegistryClient":
        """Return the client for a registry of a link that has a schema sync."""
        assert link.schema_sync is not None  # noqa: S101 - see above
        proxy = link.remote.security.via if side is Side.REMOTE else None
        return cls(side, link.schema_sync.registry(side), proxy, may_write)

    @property
    def repeated(self) -> int:
        """See `Http`."""
        return self._http.repeated

    async def close(self) -> None:
        """Close the connections."""
        await self._http.close()

    def end_pause(self) -> None:
        """Forget that the registry has asked for a pause, because applications wait for the next request."""
        self._paused_until = 0.0

    def error(self, text: str, reason: str = REGISTRY_UNAVAILABLE, status: int = 0) -> RegistryError:
        """Return an error whose text continues a sentence about the registry."""
        message = f"The {self.side} schema registry at {self._settings.url} {text}."
        return RegistryError(message, side=self.side, reason=reason, status=status)

    # Reading.

    async def contexts(self) -> set[str]:
        """Return the contexts. The default one has an empty name."""
        names = await self._get("/contexts", _NAMES)
        return {""} if names is None else {"", *(name.removeprefix(".") for name in names)}

    async def subjects(self, context: str) -> list[str]:
        """Return the subjects of a context, also the soft-deleted ones."""
        query = {"deleted": "true", "subjectPrefix": qualified(context, "")}
        names = await self._get("/subjects", _NAMES, query)
        if names is None:
            raise self.error(
                "does not have the API of a schema registry; check the path of the URL", REGISTRY_UNSUITABLE
            )
        return [subject for within, subject in map(split, names) if (within or "") == context]

    async def page(self, context: str, query: Mapping[str, str]) -> list[Version] | None:
        """Return versions of many subjects, with their contexts in the names. None if the registry cannot list them."""
        response = await self._send("GET", "/schemas", {"subjectPrefix": qualified(context, ""), **query}, None)
        if response.status in _ABSENT:
            return None
        try:
            return self._parsed(response, _VERSIONS, "to list schemas")
        except RegistryError:
            if response.status == HTTPStatus.OK:  # Some registries list schemas without their subjects and ids.
                return None
            raise

    async def numbers(self, subject: str, *, with_deleted: bool) -> list[int]:
        """Return the numbers of the versions of a subject."""
        query = {"deleted": "true"} if with_deleted else {}
        return await self._get(f"/subjects/{_part(subject)}/versions", _NUMBERS, query) or []

    async def version(self, subject: str, number: int) -> Version | None:
        """Return a version, even if it is soft-deleted."""
        return await self._get(f"/subjects/{_part(subject)}/versions/{number}", _VERSION, {"deleted": "true"})

    async def id_of(self, subject: str, version: Version) -> int | None:
        """Return the id that the schema of a version has in a subject, however it is formatted."""
        body = _schema(version)
        response = await self._send("POST", f"/subjects/{_part(subject)}", {"deleted": "true"}, body)
        if response.status in (HTTPStatus.NOT_FOUND, HTTPStatus.UNPROCESSABLE_ENTITY):
            return None
        return self._parsed(response, _ID, "a lookup").id

    async def mode(self, scope: str) -> str | None:
        """Return the mode that a subject or context has itself. The empty scope is the whole registry."""
        found = await self._get(_scoped("mode", scope), _MODE)
        return found.mode if found is not None else None

    async def compatibility(self, scope: str) -> str | None:
        """Return the compatibility level that a subject or context has itself."""
        found = await self._get(_scoped("config", scope), _CONFIG)
        return found.level if found is not None else None

    async def check_modes(self) -> None:
        """Raise RegistryError if the registry has no modes, and so cannot import."""
        response = await self._send("GET", "/mode", {}, None)
        if response.status in _ABSENT:
            await self.subjects("")
            raise self.error("has no mode IMPORT, so it cannot keep the ids of schemas", REGISTRY_UNSUITABLE)
        if response.status != HTTPStatus.FORBIDDEN:  # A login may have rights for single subjects only.
            self._parsed(response, _MODE, "to show its mode")

    # Writing.

    async def set_mode(self, scope: str, mode: str | None) -> None:
        """Set the mode of a subject or context, or let it inherit one."""
        if mode is None:
            await self._delete(_scoped("mode", scope), "to remove a mode")
            return
        # Without `force`, IMPORT is refused if there are subjects, and deletes the soft-deleted ones for good.
        response = await self._write("PUT", _scoped("mode", scope), {"force": "true"}, {"mode": mode})
        self._parsed(response, _ANYTHING, f"the mode {mode}")

    async def set_compatibility(self, scope: str, level: str | None) -> None:
        """Set the compatibility level of a subject or context, or let it inherit one."""
        if level is None:
            await self._delete(_scoped("config", scope), "to remove a compatibility level")
            return
        response = await self._write("PUT", _scoped("config", scope), {}, {"compatibility": level})
        self._parsed(response, _ANYTHING, "a compatibility level")

    async def import_version(self, subject: str, version: Version) -> None:
        """Register a version with its number and id. A registry overwrites an existing version of that number."""
        self.check_keeps_ids()
        body = {**_schema(version), "id": version.id, "version": version.number}
        response = await self._write("POST", f"/subjects/{_part(subject)}/versions", {}, body)
        self._ignores_ids |= self._parsed(response, _ID, f"the schema with id {version.id}").id != version.id
        self.check_keeps_ids()

    def check_keeps_ids(self) -> None:
        """Raise RegistryError if the registry has once given an imported schema another id."""
        if self._ignores_ids:
            text = "ignores the ids of imported schemas, so it cannot be the copy. Use a registry that supports IMPORT"
            raise self.error(text, REGISTRY_UNSUITABLE)

    async def delete_version(self, subject: str, number: int, *, is_permanent: bool = False) -> None:
        """Soft-delete a version, which keeps its id readable, or delete a soft-deleted one for good."""
        query = {"permanent": "true"} if is_permanent else {}
        await self._delete(f"/subjects/{_part(subject)}/versions/{number}", "to delete a version", query)

    # Requests.

    async def _get(
        self, path: str, shape: TypeAdapter[Result], query: Mapping[str, str] | None = None
    ) -> Result | None:
        response = await self._send("GET", path, query or {}, None)
        return None if response.status in _ABSENT else self._parsed(response, shape, f"to list {path.split('/')[1]}")

    async def _delete(self, path: str, what: str, query: Mapping[str, str] | None = None) -> None:
        response = await self._write("DELETE", path, query or {}, None)
        if response.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.NO_CONTENT):
            self._parsed(response, _ANYTHING, what)

    async def _write(self, method: str, path: str, query: Mapping[str, str], body: object) -> Response:
        return await self._send(method, path, query, body, is_write=True)

    async def _send(
        self, method: str, path: str, query: Mapping[str, str], body: object, *, is_write: bool = False
    ) -> Response:
        url = self._settings.url.rstrip("/") + path + (f"?{urlencode(query)}" if query else "")
        content = None if body is None else json.dumps(body).encode()
        async with self._in_flight:
            for _ in range(_MAX_ATTEMPTS):
                await self._obey_pause()
                if is_write and not await self._may_write():
                    raise NotLeadingError("This process does not lead, so it changes no schema registry.")
                self.requests += 1
                try:
                    response = await self._http.request(method, url, self._headers, content)
                    _check_values(response.body)
                except HttpError as error:
                    raise self.error(str(error)) from error
                pause = _pause_of(response)
                if pause is None:
                    break
                self._paused_until = max(self._paused_until, time.monotonic() + pause)
        return response

    async def _obey_pause(self) -> None:
        while (seconds := self._paused_until - time.monotonic()) > 0:
            if seconds > _MAX_WAIT_SECONDS:
                raise self.error(
                    f"is throttling requests. The engine retries within {duration(math.ceil(seconds / 60) * 60)}"
                )
            await asyncio.sleep(seconds)

    def _parsed(self, response: Response, shape: TypeAdapter[Result], what: str) -> Result:
        """Return the content of a response. `what` says what the registry may have refused."""
        status = response.status
        if status == HTTPStatus.OK:
            try:
                return shape.validate_json(response.body)
            except ValidationError:
                raise self.error("sent a response that is not one of a schema registry") from None
        if HTTPStatus.MULTIPLE_CHOICES <= status < HTTPStatus.BAD_REQUEST:
            raise self.error(f"sent a redirect (status {status}), which is not followed; set the final URL")
        detail = self._detail(response)
        if status == HTTPStatus.UNAUTHORIZED:
            text = "refuses the user name or password" if self._login else "requires a login; set username and password"
            raise self.error(text, REGISTRY_REFUSED, status)
        if status >= HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.TOO_MANY_REQUESTS:
            raise self.error(f"cannot serve requests now ({detail})", status=status)
        raise self.error(f"refuses {what} ({detail})", REGISTRY_REFUSED, status)

    def _detail(self, response: Response) -> str:
        """Return the status, with the message only if a registry wrote it. Other servers must not be readable this way."""
        try:
            refusal = _Refusal.model_validate_json(response.body)
        except ValidationError:
            return f"status {response.status}"
        message = without_secrets(refusal.message, self._login, self._settings.password)
        return (
            f"error {refusal.error_code % 10**6}: {printable(message, _MAX_QUOTED).replace('`', chr(39)).rstrip('.')}"
        )


def _check_values(body: bytes) -> None:
    """Limit the values of a JSON text, each of which takes a hundred bytes of memory when it is parsed."""
    if sum(map(body.count, (b",", b"{", b"["))) > _MAX_VALUES:
        raise TooLargeError(f"sent a response of more than {_MAX_VALUES:,} values")


def _pause_of(response: Response) -> float | None:
    """Return the seconds after which the registry wants the request again, or None if it has not asked for that."""
    wanted = response.headers.get("retry-after", "")
    is_asked = response.status == HTTPStatus.SERVICE_UNAVAILABLE and wanted
    if response.status != HTTPStatus.TOO_MANY_REQUESTS and not is_asked:
        return None
    return min(max(float(wanted[:9]), 0.1), _MAX_PAUSE_SECONDS) if wanted.isdecimal() else 1.0


def _part(name: str) -> str:
    return quote(name, safe="")


def _scoped(resource: str, scope: str) -> str:
    return f"/{resource}/{_part(scope)}" if scope else f"/{resource}"


def _schema(version: Version) -> dict[str, Any]:
    parts = {"text", "kind", "references", "metadata", "rules"}
    return version.model_dump(include=parts, by_alias=True, exclude_none=True)
