"""Files of the web console."""

import hashlib
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response

from clusterlink_engine.web import link_fields, operation_table

# Not taken from the system, because browsers refuse scripts with a wrong type.
_TYPES = {".css": "text/css", ".html": "text/html", ".js": "text/javascript", ".svg": "image/svg+xml"}


class _File(NamedTuple):
    content: bytes
    media_type: str
    etag: str


class Files:
    """All files of a folder, in memory.

    The ETag depends on the content alone. Packages and images often give all files the same time, so
    a browser could otherwise keep a file of the previous version.
    """

    def __init__(self, folder: Path) -> None:
        """Read the files of the types that a console consists of, and add the one that the engine makes."""
        self._files = {
            path.relative_to(folder).as_posix(): _file(path.read_bytes(), path.suffix)
            for path in folder.rglob("*")
            if path.suffix in _TYPES
        }
        for made in (link_fields, operation_table):
            self._files[made.PATH] = _file(made.module().encode(), ".js")
        self._files[""] = self._files["index.html"]

    async def get(self, request: Request) -> Response:
        """Return the file that the path parameter `file` names."""
        found = self._files.get(request.path_params["file"])
        if found is None:
            raise HTTPException(HTTPStatus.NOT_FOUND)
        headers = {"etag": found.etag}
        if found.etag in request.headers.get("if-none-match", ""):
            return Response(status_code=HTTPStatus.NOT_MODIFIED, headers=headers)
        return Response(found.content, headers=headers, media_type=found.media_type)


def _file(content: bytes, suffix: str) -> _File:
    return _File(content, _TYPES[suffix], f'W/"{hashlib.sha256(content).hexdigest()[:32]}"')
