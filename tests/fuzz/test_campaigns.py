"""Damaged responses and batches by the thousand: no crash, no memory without bound, nothing written that was not said."""

import importlib
import pkgutil

import pytest

from clusterlink_engine import admin, wire
from clusterlink_engine.base.errors import AuthenticationFailedError
from clusterlink_engine.gateway.rules.requests import APIS
from tests.fuzz import campaign
from tests.fuzz.replay import SCRAM, Recording, ReplayedCluster, load
from tests.fuzz.scenarios import SCENARIOS, TOPIC
from tests.support.seed import EFFORT, SEED

pytestmark = pytest.mark.change


_RECORDINGS = load()
_BY_HAND = (0, 1, 2, 23)  # Produce, Fetch, ListOffsets, OffsetForLeaderEpoch


def _decoded() -> set[int]:
    """Return the keys of all APIs of which a response is decoded anywhere in `wire` and `admin`."""
    modules = [
        importlib.import_module(found.name)
        for package in (wire, admin)
        for found in pkgutil.walk_packages(package.__path__, f"{package.__name__}.")
        if not found.name.rpartition(".")[2].startswith("_")
    ]
    messages = [value for module in modules for name, value in vars(module).items() if name.endswith("Response")]
    return {*_BY_HAND, *(message.API_KEY for message in messages if hasattr(message, "API_KEY"))}


def test_every_response_that_is_decoded_is_recorded() -> None:
    assert {response.api_key for recording in _RECORDINGS for response in recording.responses} == _decoded()
    assert {(recording.scenario, recording.oldest) for recording in _RECORDINGS} == {
        (name, oldest) for name in SCENARIOS for oldest in (False, True)
    }


@pytest.mark.parametrize("recording", _RECORDINGS, ids=lambda recording: f"{recording.scenario}-{recording.oldest}")
async def test_a_recording_that_is_not_damaged_is_understood(recording: Recording) -> None:
    cluster = ReplayedCluster(recording, lambda response: response.body)
    if recording.scenario == SCRAM:  # the response is to a number that was drawn then
        with pytest.raises(AuthenticationFailedError):
            await cluster.metadata([TOPIC])
        return
    await cluster.metadata([TOPIC])
    await SCENARIOS[recording.scenario](cluster)


def _check(outcome: campaign.Outcome, cases: int) -> None:
    print(outcome._replace(failures=[]))
    assert not outcome.failures, "\n".join(outcome.failures)
    assert outcome.cases == cases
    assert outcome.resident < campaign.MAX_RESIDENT


def _check_responses(seed: int, cases: int) -> None:
    outcome = campaign.run("responses", seed, cases)
    _check(outcome, cases)
    kinds = {int(what.split()[0]) for what in outcome.outcomes}
    assert kinds == _decoded(), "not every response was damaged"
    refused = sum(count for what, count in outcome.outcomes.items() if what.endswith("ProtocolViolationError"))
    assert refused > cases / 4


def _check_batches(seed: int, cases: int) -> None:
    outcome = campaign.run("batches", seed, cases)
    _check(outcome, cases)
    assert min(outcome.outcomes[what] for what in ("refused", "written", "nothing")) > cases / 20


def _check_long_responses(seed: int, cases: int) -> None:
    outcome = campaign.run("long_responses", seed, cases)
    _check(outcome, cases)
    recorded = {response.api_key for recording in _RECORDINGS for response in recording.responses}
    assert {int(what.split()[0]) for what in outcome.outcomes} == recorded, "not every response was long"


@pytest.mark.nightly
@pytest.mark.timeout(4000)
def test_many_long_responses() -> None:
    _check_long_responses(SEED, 2_500 * EFFORT)


def test_damaged_responses() -> None:
    _check_responses(0, 3000)


def test_damaged_batches() -> None:
    _check_batches(0, 3000)


@pytest.mark.nightly
@pytest.mark.timeout(4000)
def test_many_damaged_responses() -> None:
    _check_responses(SEED, 10_000 * EFFORT)


@pytest.mark.nightly
@pytest.mark.timeout(4000)
def test_many_damaged_batches() -> None:
    _check_batches(SEED, 10_000 * EFFORT)


@pytest.mark.timeout(4000)
@pytest.mark.parametrize(("seed", "cases"), [(0, 3000), pytest.param(SEED, 30_000 * EFFORT, marks=pytest.mark.nightly)])
def test_damaged_messages_at_a_gateway(seed: int, cases: int) -> None:
    outcome = campaign.run("gateway", seed, cases)
    _check(outcome, cases)
    for end in ("served", "closed"):
        assert {int(what.split()[0]) for what in outcome.outcomes if what.endswith(end)} == APIS.keys(), end
