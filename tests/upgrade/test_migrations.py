"""Everything that a released engine has stored opens, whole."""

import json
from enum import Enum
from hashlib import sha256
from typing import get_args

import pytest
from pydantic import BaseModel

from clusterlink_engine.base.errors import StateError
from clusterlink_engine.model import events, migrations
from clusterlink_engine.model.migrations import STATE_FORMAT
from clusterlink_engine.model.mirrors import PartitionFailure
from clusterlink_engine.model.secret_fields import secrets_of
from clusterlink_engine.schemas import ids
from clusterlink_engine.schemas.versions import RESERVATIONS, Version
from clusterlink_engine.settings import State
from clusterlink_engine.state import records
from clusterlink_engine.state.keyring import load_keyring
from tests.support.engine import STATE_KEY
from tests.upgrade import saved

_KEYS = load_keyring(State(key=STATE_KEY))

# Formats 16 to 18, written down a second time: what has another name, and what no engine reads.
_GROUPS = ("origin", "seed", "stopping", "replacement")
_NAMES = {
    "mirror": {
        "terms": "options",  # words: stored name
        "held_off": "producer_block",  # words: stored name
        "cohort": "joint_stop",  # words: stored name
        "unsealed": "leaderless",
    },
    "route": {
        "guests": "members",  # words: stored name
        "idle_guests": "idle_members",  # words: stored name
        "seat": "placeholder",  # words: stored name
        "seats": "placeholders",  # words: stored name
        "cohort_id": "joint_stop_id",  # words: stored name
        "rollback_reason": "abort_reason",  # words: stored name
    },
    "allocation": {"fillers": "gap_producer_ids"},
    "operation": {"tails": "differences"},
}
_VALUES = {("phase", "TURNING"): "REVERSING", ("phase", "SEALING"): "FINISHING", ("differences", "DELETE"): "RECOPY"}
_DROPPED = {
    "claim": {"released"},
    "link": {"consumer.offset.sync.max.wait.ms", "promote.group.wait.ms"},
    "mirror": {"saved_ends", "seals"},
    "operation": {"discards_shown", "saves_records"},
    "detached": {"producer_ids"},
}


def _states():
    for file in sorted(saved.FOLDER.glob("*.json")):
        state = saved.load(file.stem)
        for site, part in ({"": state} if "records" in state else state).items():
            yield pytest.param(part, id=f"{file.stem} {site}".strip())


def _decode(key, value, version):
    return records.decode(key, json.dumps({"version": version, "value": value}).encode(), _KEYS)


def _leaves(value, path=()):
    """Yield each plain value of a JSON document after its path. An encrypted secret differs each time."""
    if isinstance(value, dict) and "ciphertext" in value:
        yield *path, "a secret"
    elif isinstance(value, dict | list):
        for name, entry in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _leaves(entry, (*path, name))
    else:
        yield *path, value


def _expected(kind, value):
    for *path, leaf in _leaves(value):
        if _DROPPED.get(kind, set()).isdisjoint(path):
            path = [_NAMES.get(kind, {}).get(name, name) for name in path]
            yield *path, _VALUES.get((path[-1], leaf), leaf)


@pytest.mark.parametrize("state", list(_states()))
def test_each_saved_record_keeps_all_its_values(state):
    for key, record in (*state["records"].items(), *state.get("earlier", ())):
        model = _decode(key, record["value"], record["version"])
        data = records.encode(key, model, _KEYS)
        assert records.decode(key, data, _KEYS) == model
        kind, written = key.partition("/")[0], json.loads(data)
        assert written["version"] == STATE_FORMAT
        found = {(*(name for name in path if name not in _GROUPS), leaf) for *path, leaf in _leaves(written["value"])}
        expected = set(_expected(kind, record["value"]))
        if kind == "partition" and record["version"] < 7:
            expected = {leaf for leaf in expected if leaf[0] != "source_epochs"}  # They get their gaps.
            assert set(map(tuple, record["value"]["source_epochs"])) <= set(model.source_epochs)
        assert not expected - found, key


@pytest.mark.parametrize("state", list(_states()))
def test_each_saved_event_keeps_all_its_values(state):
    for stored in state.get("events", ()):
        event = events.decode(json.dumps(stored).encode())
        assert not set(_leaves(stored)) - set(_leaves(json.loads(events.encode(event))))


def test_the_state_of_the_last_release_has_its_unfinished_work():
    state = {key: _decode(key, **record) for key, record in saved.load("format_15")["records"].items()}
    (failback,) = (record for key, record in state.items() if key.startswith("operation/"))
    assert (failback.kind, failback.link, failback.differences) == ("FAILBACK", "diverged", "KEEP")
    assert state["mirror/drilled"].is_in_drill
    assert [(each.first, each.end) for each in state["mirror/diverged"].diverged[0]] == [(20, 23)]
    assert state["mirror/sealed"].is_failed_over
    assert (state["mirror/compacted"].phase, state["mirror/compacted"].seed.stage) == ("SEEDING", "ABANDONED")
    sets = [record for key, record in state.items() if key.startswith("set/")]
    assert [each.to_replay for each in sets if each.link == "lost"] == [{0: ((20, 23),)}]
    assert (state["route/apps"].active, len(state["route/apps"].tables.sequences)) == ("local", 1)
    assert set(secrets_of(state["link/secured"]).values()) == {"password-of-alice", "password of the registry"}
    assert state["modes/secured"].locked == ("",)


def test_the_saved_state_of_two_sites_has_a_moving_group_an_inbound_link_and_a_set():
    west = {key: _decode(key, **record) for key, record in saved.load("format_14")["west"]["records"].items()}
    assert [each.remote_prefix for each in west["link/sites"].consumer_offset_sync.group_filters] == ["west."]
    assert west["group/east.clicks/clicks"].written
    assert west["link/link"].connection_mode == "INBOUND"
    assert [record.to_replay for key, record in west.items() if key.startswith("set/")] == [{0: ((20, 23),)}]


# What no saved state has.

_TOPIC = {"name": "t", "source_topic": "t", "source_topic_id": "1", "topic_id": "2"}
_MIRROR = {**_TOPIC, "link": "l", "partition_count": 2, "replication_factor": 1}


def test_what_the_first_format_could_not_mirror_goes_on():
    failures = {"0": {"error": "OFFSET_GAP", "message": "compaction"}, "1": {"error": "FOREIGN_WRITE", "message": "x"}}
    mirror = _decode("mirror/t", {**_MIRROR, "failures": failures}, 1)
    assert mirror.failures == {1: PartitionFailure(error="FOREIGN_WRITE", message="x")}


def test_the_fields_for_old_readers_go():
    restoring = {**_MIRROR, "restoring": True, "saved_ends": {"0": 5}}
    mirror = _decode("mirror/t", {**restoring, "before": restoring}, 10)
    assert (mirror.is_restoring, mirror.before.is_restoring) == (True, True)
    unread = {"remote_cluster_id": "c", "log_ends": {"0": 5}, "unread": {"1": 0, "2": 7}, "producer_ids": [3]}
    assert _decode("detached/t", _TOPIC | unread, 9).unread == (1, 2)
    operation = _decode("operation/o", {"kind": "FAILBACK", "tails": "DELETE", "discards_shown": True}, 14)
    assert (operation.recopies, operation.discards) == (True, False)


@pytest.mark.parametrize(("version", "stop"), [(15, {"unsealed": [1]}), (16, {"stopping": {"unsealed": [1]}})])
def test_a_stop_that_was_writing_seals_goes_on(version, stop):
    sealing = {**_MIRROR, **stop, "phase": "SEALING", "seals": [0, 1]}
    mirror = _decode("mirror/t", {**sealing, "before": sealing}, version)
    for each in (mirror, mirror.before):
        assert (each.phase, each.stopping.leaderless) == ("FINISHING", (1,))


def test_a_link_loses_the_limits_of_its_waits():
    config = {"promote.group.wait.ms": "0", "consumer.offset.sync.max.wait.ms": "5", "metadata.max.age.ms": "300"}
    link = {"name": "l", "link_id": "i", "producer_id": 1, "remote": {"bootstrap_servers": ["a:1"]}, "config": config}
    assert _decode("link/l", link, 15).config == {"metadata.max.age.ms": "300"}


def test_a_promoted_topic_loses_only_the_warning_about_active_groups():
    warnings = {"GROUPS_STILL_ACTIVE": "a", "SETTINGS_REFUSED": "b"}
    assert _decode("mirror/t", {**_MIRROR, "warnings": warnings}, 15).warnings == {"SETTINGS_REFUSED": "b"}


@pytest.mark.parametrize(
    ("changes", "to_replay"),
    [
        ({"cause": "UNDO"}, {0: ((5, 8),)}),
        ({"cause": "UNDO", "is_of_drill": True}, {}),
        ({"cause": "DIVERGED"}, {0: ((5, 8),)}),
        ({"cause": "DIVERGED", "side": "remote"}, {}),
        ({"cause": "OLDER"}, {}),
    ],
)
def test_an_old_set_of_a_mirror_can_be_replayed(changes, to_replay):
    names = dict.fromkeys(("name", "link", "mirror_topic", "source_topic", "topic", "topic_id"), "t")
    assert _decode("set/t", {**names, "side": "local", "spans": {"0": [[5, 8]]}, **changes}, 15).to_replay == to_replay


def test_bootstrap_servers_get_a_form_that_can_be_dialled():
    servers = ["PLAINTEXT://a:1/", "2001:db8::1:9092", "[b]:2", "no host:3", "c:0"]
    link = {"name": "l", "link_id": "i", "producer_id": 1, "remote": {"bootstrap_servers": servers}}
    assert _decode("link/l", link, 6).remote.bootstrap_servers == ("PLAINTEXT://a:1/", "[2001:db8::1]:9092", "b:2")


@pytest.mark.parametrize("kind", records.KINDS)
@pytest.mark.parametrize(
    "value", [None, [], "hunter2", {"before": 1, "remote": "hunter2", "handovers": [1], "failures": 1}]
)
def test_a_damaged_old_record_is_named_without_its_contents(kind, value):
    with pytest.raises(StateError, match=f'state record "{kind}/x" is invalid') as caught:
        _decode(f"{kind}/x", value, 1)
    assert "hunter2" not in f"{caught.value} {caught.value.__cause__}"


def _catalog(schema):
    return {RESERVATIONS: {1: Version(subject=RESERVATIONS, version=1, id=5, schema=schema, deleted=False)}}


def test_a_placeholder_of_the_last_release_keeps_its_facts():
    state = saved.load("format_15")
    link = state["records"]["link/secured"]["value"]
    (catalog,) = map(_catalog, state["placeholders"])
    assert not ids.is_of_another_link(catalog, link["link_id"])
    assert ids.is_of_another_link(catalog, "other")
    assert ids.receives_from(catalog, link["remote"]["cluster_id"])
    assert not ids.receives_from(catalog, state["destination"]["cluster_id"])


def test_the_facts_of_a_placeholder_have_a_version():
    facts = ids.Reservation(link_id="link", nonce="0a", source_cluster="east")
    schema = json.loads(ids.placeholder({}, 5, facts).text)
    assert migrations.placeholder(schema) == {"version": 1, "link_id": "link", "nonce": "0a", "source_cluster": "east"}
    assert ids.receives_from(_catalog(json.dumps({**schema, "doc": "Other words."})), "east")


@pytest.mark.parametrize(
    "schema", ['"string"', "syntax = 3;", '{"clusterlink": {"version": 2, "link_id": "l", "nonce": ""}}']
)
def test_a_placeholder_that_cannot_be_read_belongs_to_another_link(schema):
    assert ids.is_of_another_link(_catalog(schema), "l")
    assert ids.share_a_placeholder(_catalog(schema), _catalog(schema))


def _stored_names(kind, seen):
    """Yield the fields with their defaults, and the values of enums, that a type leads to."""
    for argument in get_args(kind):
        yield from _stored_names(argument, seen)
    if not isinstance(kind, type) or kind in seen:
        return
    seen.add(kind)
    if issubclass(kind, BaseModel):
        for name, field in kind.model_fields.items():
            if field.exclude:  # It is never stored.
                continue
            yield f"{name} {field.default if isinstance(field.default, int | str) else ''}"
            yield from _stored_names(field.annotation, seen)
    elif issubclass(kind, Enum):
        yield from (str(member.value) for member in kind)
    elif issubclass(kind, tuple):
        yield " ".join(kind._fields)
        for annotation in kind.__annotations__.values():
            yield from _stored_names(annotation, seen)


def test_a_change_of_the_stored_models_has_its_own_format():
    """If this fails, raise `STATE_FORMAT`, give `migrations` the steps that old records need, and note both values here."""
    seen = set()
    names = sorted(name for kind in records.KINDS.values() for name in _stored_names(kind, seen))
    assert (STATE_FORMAT, sha256("\n".join(names).encode()).hexdigest()[:8]) == (18, "ba820be5")
