"""Log lines on standard error: time in UTC, level, module, message."""

import logging
import time
from collections import Counter

from clusterlink_engine.base.printable import printable
from clusterlink_proto import stray_secrets

# Maximum length of a line without its traceback.
_LONGEST = 4000

_FORMAT = "%(asctime)s.%(msecs)03dZ %(levelname)-7s {worker}%(name)s: %(message)s"


# Maximum number of warnings and errors per minute from the same line of code, and of other messages.
_MAX_PER_MINUTE, _MAX_INFOS_PER_MINUTE = 100, 1000

# Logs which caller has changed something, so none of its messages is left out. Callers have a limit of their own.
_AUDIT = "clusterlink_engine.api.gate"


class _FloodFilter(logging.Filter):
    """Suppresses frequent repetitions of messages, because a hostile cluster can cause some of them at any rate."""

    def __init__(self) -> None:
        super().__init__()
        self._minute = 0
        self._counts: Counter[tuple[str, int]] = Counter()

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether to write a record. The last one before a suppression mentions it."""
        if record.name == _AUDIT:
            return True
        most = _MAX_PER_MINUTE if record.levelno >= logging.WARNING else _MAX_INFOS_PER_MINUTE
        minute = int(record.created // 60)
        if minute != self._minute:
            self._minute = minute
            self._counts.clear()
        place = record.pathname, record.lineno
        self._counts[place] += 1
        if self._counts[place] == most:
            record.msg = f"{record.msg} (similar lines are suppressed for up to a minute)"
        return self._counts[place] <= most


class _Formatter(logging.Formatter):
    """Writes each record as one line, so that text from other systems cannot imitate a log record."""

    converter = staticmethod(time.gmtime)

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802 - the name is logging's
        record.message = printable(stray_secrets.hide(record.message), _LONGEST)
        record.name = record.name.removeprefix("clusterlink_engine.")
        return super().formatMessage(record)


def configure(level: str, worker: int = 0) -> None:
    """Configure logging for this process. `level` is a name such as "info". Worker processes add their number."""
    handler = logging.StreamHandler()
    text_format = _FORMAT.format(worker=f"worker {worker} " if worker else "")
    handler.addFilter(_FloodFilter())
    handler.setFormatter(_Formatter(text_format, "%Y-%m-%dT%H:%M:%S"))
    logging.basicConfig(level=level.upper(), handlers=[handler], force=True)
    # The libraries log the errors that they also raise, so the engine would report them twice.
    logging.getLogger("clusterlink_engine.state.librdkafka").setLevel(logging.CRITICAL)
    logging.getLogger("kafka").setLevel(logging.ERROR)
    # This is repeated for each write to a broken connection, until the event loop reports its end.
    logging.getLogger("asyncio").addFilter(lambda record: record.msg != "socket.send() raised exception.")
