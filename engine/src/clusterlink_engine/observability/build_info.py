"""How the engine was built."""

from clusterlink_engine.core import partition
from clusterlink_engine.wire.records import native

MODULES = "python" if partition.__file__.endswith(".py") else "compiled"
"""Whether the modules that every record passes are compiled: "compiled" or "python". See `CLUSTERLINK_BUILD`."""

RECORD_CODE = "python" if native.module is None else "compiled"
"""Whether the C code that splits batches was built: "compiled" or "python"."""
