"""The C code of this package, if there was a C compiler when the engine was installed."""

from pathlib import Path
from types import ModuleType
from zlib import crc32

module: ModuleType | None
"""The compiled C extension, or None. In a checkout, it is also None if its sources have changed since then."""
try:
    from clusterlink_engine.wire.records import _native as module
except ImportError:
    module = None

_SOURCES = b"".join(path.read_bytes() for path in sorted(Path(__file__).parent.glob("_*.[ch]")))
if _SOURCES and getattr(module, "source_crc", None) != crc32(_SOURCES):
    module = None
