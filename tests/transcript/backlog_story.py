"""Player of the stories about backlogs that are throttled for clients, in a simulated time.

A story has commands that begin with `>`, each followed by its indented outcome. Rates are in MiB per second.

* `broker idle=4 each=0.05`: a response takes 4 ms, plus 0.05 ms for each MiB per second that is copied.
* `clients on` and `clients off`: whether other clients write to the broker.
* `partition a lag=500 live=20`: a backlog of 500 MiB, whose source receives 20 MiB per second.
* `run 10`: copy for ten seconds. At most 400 MiB per second can be copied.

The budget of the clients is 50 ms.
"""

from math import inf

from clusterlink_engine.core.backlog_rate import BacklogRate
from clusterlink_engine.core.backlog_turns import BacklogTurns

_MIB = 1024 * 1024
_RECORD_BYTES = 1024
_TICKS = 100  # in a second
_TICK_BYTES = 400 * _MIB // _TICKS


class _World:
    def __init__(self) -> None:
        self._rate, self._turns = BacklogRate(), BacklogTurns()
        self._rate.budget, self._ticks = 0.05, 0
        self._idle_ms = self._each_ms = 0.0
        self._has_clients = False
        self._lags: dict[str, int] = {}
        self._live: dict[str, int] = {}
        self._recent = [0] * (_TICKS // 4)

    def broker(self, *, idle: str, each: str) -> None:
        self._idle_ms, self._each_ms = float(idle), float(each)

    def clients(self, state: str) -> None:
        self._has_clients = state == "on"

    def partition(self, name: str, *, lag: str, live: str = "0") -> None:
        self._lags[name] = int(lag) * _MIB // _RECORD_BYTES
        self._live[name] = int(live) * _MIB // _RECORD_BYTES // _TICKS

    def run(self, seconds: str) -> str:
        copied = sum(self._tick() for _ in range(round(float(seconds) * _TICKS))) / _MIB / float(seconds)
        limit = "no limit" if self._rate.limit == inf else f"limit {self._rate.limit / _MIB:.0f}"
        lags = ", ".join(f"{name} {lag * _RECORD_BYTES / _MIB:.0f}" for name, lag in self._lags.items())
        return f"at {self._ticks / _TICKS:g} s: copied {copied:.0f} per second, {limit}; lags {lags}"

    @property
    def _now(self) -> float:
        return self._ticks / _TICKS

    def _tick(self) -> int:
        if self._ticks % _TICKS == 0:
            self._rate.looked(self._now, clients_wrote=self._has_clients)
        size = sum(map(self._fetch, self._lags))
        self._recent = [*self._recent[1:], size]
        if size:
            load = sum(self._recent) / len(self._recent) * _TICKS / _MIB
            self._rate.responded(self._now, (self._idle_ms + self._each_ms * load) / 1000, size)
        self._ticks += 1
        return size

    def _fetch(self, name: str) -> int:
        size = _TICK_BYTES // len(self._lags)
        if self._rate.limit == inf:
            self._turns.forget(name)
        else:
            size = min(self._turns.allowance(name, self._lags[name], size, self._rate.limit, self._now), size)
        self._lags[name] += self._live[name]
        offsets = min(size // _RECORD_BYTES, self._lags[name])
        self._lags[name] -= offsets
        self._turns.fetched(name, offsets * _RECORD_BYTES, offsets, self._lags[name])
        return offsets * _RECORD_BYTES


def play(story: str) -> str:
    """Return the story with the outcomes that the rules give now."""
    world, told = _World(), []
    for line in story.splitlines():
        if not line.startswith(" "):
            told.append(line)
        if line.startswith(">"):
            command, *words = line.split()[1:]
            named = dict(word.split("=") for word in words if "=" in word)
            if outcome := getattr(world, command)(*(word for word in words if "=" not in word), **named):
                told.append(f"    {outcome}")
    return "\n".join(told) + "\n"
