"""A hold of the cleaner can be taken back without a stored copy of the owner's configs."""

import pytest

from clusterlink_engine.model.cleaner_holds import holding, releasing, without_hold

MIN, MAX = "min.compaction.lag.ms", "max.compaction.lag.ms"

_NEVER = 2**63 - 1
_CENTURY_MS = 100 * 365 * 86_400_000
_KAFKA = {MIN: "0", MAX: str(_NEVER), "cleanup.policy": "compact"}

# Defaults of the cluster, and explicit configs of the topic.
_OWNERS = {
    "nothing": ({}, {}),
    "the default, explicitly": ({}, {MIN: "0", MAX: str(_NEVER)}),
    "a minimum": ({}, {MIN: "60000"}),
    "a maximum": ({}, {MAX: "100"}),
    "both equal": ({}, {MIN: "100", MAX: "100", "segment.ms": "1"}),
    "defaults of the cluster": ({MIN: "5", MAX: "7"}, {}),
    "an explicit minimum and a default maximum": ({MAX: "7"}, {MIN: "7"}),
    "a century": ({}, {MIN: str(_CENTURY_MS), MAX: str(_CENTURY_MS)}),
}


@pytest.fixture(params=_OWNERS)
def owner(request):
    """Return the effective and the explicit configs of a topic."""
    defaults, explicit = _OWNERS[request.param]
    return _KAFKA | defaults | explicit, explicit


def test_a_broker_accepts_the_hold_and_compacts_no_record(owner):
    held = owner[0] | holding(*owner)
    assert 100 * _CENTURY_MS < int(held[MIN]) <= int(held[MAX]) <= _NEVER


def test_readers_see_the_configs_of_the_owner(owner):
    effective, explicit = owner
    hold = holding(effective, explicit)
    assert without_hold(effective | hold, explicit | hold) == owner == without_hold(effective, explicit)


def test_the_release_returns_explicit_values_and_defaults(owner):
    effective, explicit = owner
    hold = holding(effective, explicit)
    assert releasing(effective | hold) == {name: explicit.get(name) for name in hold}
    assert releasing(effective) == {}


def test_a_value_that_the_owner_sets_during_the_hold_stays():
    explicit = {MIN: "5", MAX: "100"}
    stored = holding(_KAFKA | explicit, explicit) | {MIN: "9"}
    assert releasing(stored) == {MAX: "100"}
    assert without_hold(stored, stored)[1] == {MIN: "9", MAX: "100"}


def test_a_minimum_of_ages_needs_no_hold():
    explicit = {MIN: str(_NEVER)}
    assert holding(_KAFKA | explicit, explicit) == releasing(_KAFKA | explicit) == {}


@pytest.mark.parametrize("text", ["", "soon", "-1", "9" * 5000], ids=["empty", "word", "negative", "huge"])
def test_what_no_broker_sends_is_no_hold(text):
    stored = {MIN: text, MAX: text}
    assert (releasing(stored), without_hold(stored, stored)) == ({}, (stored, stored))
