"""Races of an engine, gateways and clients, by stories; `--rewrite-transcripts` updates their outcomes."""

import random
from pathlib import Path

import pytest

from tests.transcript.route_story import play

pytestmark = pytest.mark.change


STORIES = sorted((Path(__file__).parent / "routes").glob("*.txt"))

_CLIENTS = [
    f"{work} {name}{delay}" for name in ("g1", "g2") for work, delay in (("write", ""), ("write", " 2"), ("read", ""))
]
_FAULTS = [
    *(f"{fault} {name}" for fault in ("kill", "start", "start") for name in ("g1", "g2", "engine")),
    *(f"{fault} {name}" for fault in ("cut", "heal") for name in ("g1", "g2", "mirror")),
    *("wait 1", "wait 6"),
]


@pytest.mark.parametrize("path", STORIES, ids=lambda path: path.stem)
def test_the_story_goes_as_it_is_written(path, rewrite):
    written = path.read_text(encoding="utf-8")
    told = play(written)
    if rewrite:
        path.write_text(told, encoding="utf-8")
    else:
        assert told.splitlines() == written.splitlines()


def _random_story(seed):
    """Return crashes and cuts around a switchover or a disaster. The engine gets the time to finish."""
    choose = random.Random(seed)

    def some(count):
        return [choose.choice(choose.choice((_CLIENTS, _FAULTS))) for _ in range(count)]

    if seed % 3:
        move = [choose.choice(("kill remote", "cut mirror")), *some(2), "start engine", "wait 11"]
        move += [f"failover {dead}" for dead in ("", "g1", "g2", "g1 g2")]
    else:
        move = ["switchover"]
    return "\n".join([*some(12), *move, *some(6), "start engine", "wait 20", "write g1", "write g2"])


@pytest.mark.parametrize(
    "seeds",
    [range(20), pytest.param(range(20, 500), marks=pytest.mark.nightly(effort=2))],
    ids=["few", "many"],
)
def test_no_order_of_faults_breaks_a_promise(seeds):
    told = "".join(play(_random_story(seed)) for seed in seeds)
    for outcome in ("route: REVERSING", "result: At most", "result: The loss is unknown", "result: No acknowledged"):
        assert outcome in told


_SYNCHRONOUS = [
    *(f"transact {first} {second}" for first in ("g1", "g2") for second in ("g1", "g2")),
    *("release g1", "release g2", "status", "status"),
]
_MODES = ("sync", "sync", "sync 1", "sync 0 release", "async")


def _synchronous_story(seed):
    """Return crashes, cuts, releases and changes of the mode before a disaster."""
    choose = random.Random(seed)
    modes = [f"acknowledge {mode}" for mode in _MODES]

    def some(count):
        return [
            choose.choice(choose.choice((_CLIENTS, _CLIENTS, _FAULTS, _FAULTS, _SYNCHRONOUS, modes)))
            for _ in range(count)
        ]

    start = [
        f"acknowledge {choose.choice(_MODES[:-1])}",
        "wait 1",
        *some(10),
        "cut mirror",
        *some(4),
        "kill remote",
        *some(2),
    ]
    failover = [f"failover {dead}" for dead in ("", "g1", "g2", "g1 g2")]
    return "\n".join([*start, "start engine", "wait 11", *failover, *some(4), "start engine", "wait 20"])


@pytest.mark.parametrize(
    "seeds",
    [
        range(20),
        *(
            pytest.param(range(first, first + 120), marks=pytest.mark.nightly(effort=2))
            for first in range(20, 500, 120)
        ),
    ],
    ids=lambda seeds: f"from {seeds.start}",
)
def test_no_order_of_faults_makes_the_claim_of_zero_loss_false(seeds):
    told = "".join(play(_synchronous_story(seed)) for seed in seeds)
    for outcome in ("result: No acknowledged record was lost", "result: The loss is unknown", "IN_SYNC", "DEGRADED"):
        assert outcome in told
