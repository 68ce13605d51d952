"""The socket of the plugin process, in a directory that only the user can enter.

The provider must never listen on TCP, because it cannot verify the certificate of its client (see `tls`).
"""

import os
import tempfile
from collections.abc import Iterable
from pathlib import Path

# The kernel limits the path of a Unix socket to 108 bytes including the final zero, and to 104 on
# macOS.
_PATH_LIMIT = 103
_SOCKET = "plugin.sock"


def candidates() -> list[str]:
    """Return the directories to try for the socket, in this order."""
    runtime = os.environ.get("XDG_RUNTIME_DIR")
    return [tempfile.gettempdir(), "/tmp", *([runtime] if runtime else [])]  # noqa: S108 - the directory made there is private


def make_socket_path(places: Iterable[str] | None = None) -> Path:
    """Create a private directory and return the path of the socket in it.

    Raises:
        OSError: No directory can be used, or all paths are too long.
    """
    tried: list[str] = []
    for place in candidates() if places is None else places:
        try:
            folder = Path(tempfile.mkdtemp(prefix="clusterlink-", dir=place))
        except OSError as error:
            tried.append(f"{place}: {error.strerror}")
            continue
        if len(os.fsencode(folder / _SOCKET)) <= _PATH_LIMIT:
            return folder / _SOCKET
        folder.rmdir()
        tried.append(f"{place}: path too long for a socket")
    raise OSError(f"no directory for the plugin's socket ({'; '.join(tried)})")


def remove(path: Path) -> None:
    """Remove the socket and its directory, if they still exist."""
    for removal in (path.unlink, path.parent.rmdir):
        try:
            removal()
        except OSError:
            continue
