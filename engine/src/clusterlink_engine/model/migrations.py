"""Bring data that earlier versions have stored into today's format: pure functions from JSON to JSON.

Each change of a stored record needs a new `STATE_FORMAT`, because an engine must stop at a record that it would write back
incomplete. It also needs a step in `_STEPS`, unless it adds a field whose default is right for old records. A step uses no
model, because models know only today's format. Old records can lack any field with a default, so a new default needs a step.

A step sees one record and no cluster. So it cannot close these gaps, and the engine handles them where it meets them:

* A link that starts at `latest` lacks the list of its older source topics (`lifecycle.older_sources`).
* A link whose local cluster is active lacks the list of the older local topics (`sync.discovery`).
* A mirror topic that is SEEDING or REVERSING lacks the settings for a failover (`lifecycle.steps.creation` and `reversal`).
* A mirror topic has the `failures` of its partitions, which belong into other records (`state.view`).
* A topic that is about to be deleted has only a part of its producer block (`lifecycle.steps.clearing`).
* The topic of a mirror lacks the marks among its settings (`model.topic_settings`).
* A set has no `census`, so each of its records may be from a transaction (`model.lost_records`).
* A field or an event that is not secret has a secret, which is hidden when it is shown (`api.convert`, `model.events`).
"""

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from itertools import pairwise
from typing import Any

from clusterlink_engine.base.address import format_address, parse_address
from clusterlink_proto.link.addresses import bootstrap_addresses

Json = dict[str, Any]

STATE_FORMAT = 18
"""The only format of the state topic that the engine writes."""


def state_record(kind: str, stored_format: int, value: Json) -> Json:
    """Return the value of a record of the state topic in today's format. Its secrets must be decrypted."""
    for next_format, steps in _STEPS.items():
        if stored_format < next_format and kind in steps:
            value = steps[kind](value)
    return value


def binds_secrets(stored_format: int) -> bool:
    """Return whether the secrets of a format are authenticated together with the fields next to them."""
    return stored_format >= 7


def event(stored: Json) -> Json:
    """Set `is_dry_run` from the message if an event lacks it."""
    is_dry_run = str(stored.get("message")).startswith("Dry run; nothing was changed.")
    return {"is_dry_run": is_dry_run, **stored}


def placeholder(schema: Json) -> Json:
    """Return the facts of a placeholder in a schema registry. Before their version 1, its name and its `doc` had them."""
    if "clusterlink" in schema:
        return dict(schema["clusterlink"])
    link_id, _, nonce = schema["name"].removeprefix("Reserved_").rpartition("_")
    source = re.search(r"apart from those of cluster (.+)\.$", schema.get("doc", ""))
    return {"version": 1, "link_id": link_id, "nonce": nonce, "source_cluster": source[1] if source else ""}


# Format 2.

_LIFTED = (
    "SOURCE_RETENTION_OVERTOOK",
    "LOG_START_ABOVE_ZERO",
    "OFFSET_GAP",
    "TRANSACTIONAL_RECORDS",
    "LOG_APPEND_TIME_RECORDS",
)


def _mirror_to_2(mirror: Json) -> Json:
    """Let the partitions continue that have failed only because the engine lacked a feature."""
    failures = mirror.get("failures", {})
    return {**mirror, "failures": {index: why for index, why in failures.items() if why["error"] not in _LIFTED}}


# Format 7.


def _partition_to_7(progress: Json) -> Json:
    """Mark the gaps without a leader epoch, as if each epoch had ended after one record.

    A fetch then compares only the newest epoch. An older epoch may have ended in a gap, which is not a loss of data.
    """
    epochs = progress.get("source_epochs", [])
    with_gaps = []
    for (epoch, first), (_, end) in pairwise(epochs):
        with_gaps += [entry for entry in ([epoch, first], [-1, first + 1]) if entry[1] < end]
    return {**progress, "source_epochs": with_gaps + epochs[-1:]}


# Format 16 has the names and the nesting of the models.

_GROUPS_OF_MIRROR = {
    "origin": (
        *("start", "first_offsets", "start_offsets", "own_until", "kept_retention", "kept_settings", "former_settings"),
        *("is_restored", "has_stale_groups", "repairs"),
    ),
    "seed": ("has_head", "seed_until", "seeded_settings"),
    "stopping": (
        *("stop", "options", "was_paused", "source_at_failover", "source_settings", "unsealed", "acknowledged_ends"),
    ),
    "replacement": ("replaces", "restoring", "given_up", "own_block", "fills_source"),
}
_NAMES_OF_MIRROR = {"terms": "options", "held_off": "producer_block", "cohort": "joint_stop"}  # words: stored name
_NAMES_OF_SWITCHOVER = {
    "cohort_id": "joint_stop_id",  # words: stored name
    "rollback_reason": "abort_reason",  # words: stored name
    "seats": "placeholders",  # words: stored name
}
_NAMES_OF_HANDOVER = {"guests": "members", "idle_guests": "idle_members", "seat": "placeholder"}  # words: stored name


def _mirror_to_16(flat: Json) -> Json:
    mirror = _renamed(_without(flat, "saved_ends"), _NAMES_OF_MIRROR)
    for group, names in _GROUPS_OF_MIRROR.items():
        mirror[group] = {name: mirror.pop(name) for name in names if name in mirror}
    if mirror.get("phase") == "TURNING":
        mirror["phase"] = "REVERSING"
    if mirror.get("before"):
        mirror["before"] = _mirror_to_16(mirror["before"])
    return mirror


def _detached_to_16(detached: Json) -> Json:
    return {**_without(detached, "producer_ids"), "unread": list(detached.get("unread", ()))}


def _route_to_16(route: Json) -> Json:
    switchover = route.get("switchover")
    return {
        **route,
        "switchover": switchover and _renamed(switchover, _NAMES_OF_SWITCHOVER),
        "handovers": [_renamed(handover, _NAMES_OF_HANDOVER) for handover in route.get("handovers", ())],
    }


def _operation_to_16(stored: Json) -> Json:
    operation = _renamed(_without(stored, "discards_shown"), {"tails": "differences"})
    if operation.get("differences") == "DELETE":
        operation["differences"] = "RECOPY"
    return operation


def _link_to_16(link: Json) -> Json:
    """Write the bootstrap servers in a form that is valid today. An address without such a form has never worked."""
    remote = link["remote"]
    protocol = remote.get("security_protocol", "")
    servers = [_valid_form(server, protocol) for server in remote["bootstrap_servers"]]
    return {**link, "remote": {**remote, "bootstrap_servers": [server for server in servers if server]}}


def _valid_form(server: str, protocol: str) -> str | None:
    with suppress(ValueError):
        bootstrap_addresses([server], protocol)
        return server
    with suppress(ValueError):  # For example, an IPv6 address without brackets.
        return bootstrap_addresses([format_address(*parse_address(server))], protocol)[0]
    return None


# Format 17.


def _mirror_to_17(stored: Json) -> Json:
    mirror = _with_gap_stage(_without_seals(stored))
    if mirror.get("before"):
        mirror["before"] = _mirror_to_17(mirror["before"])
    return mirror


def _with_gap_stage(mirror: Json) -> Json:
    """Let a first copy with fillers in its gaps begin again. Its cleaner removes the source's tombstones with them."""
    seed = mirror.get("seed", {})
    return {**mirror, "seed": {**seed, "stage": "ABANDONED"}} if seed.get("seed_until") else mirror


def _without_seals(stored: Json) -> Json:
    """Forget which partitions end with a fencing marker. Such a marker is an ordinary gap behind `end_offsets`."""
    mirror = _without(stored, "seals")
    if "stopping" in mirror:
        mirror["stopping"] = _renamed(mirror["stopping"], {"unsealed": "leaderless"})
    if mirror.get("phase") == "SEALING":
        mirror["phase"] = "FINISHING"
    return mirror


# Format 18.


def _link_to_18(link: Json) -> Json:
    """Drop the properties that have limited the waits for groups."""
    fields = (field for field in ("config", "property_texts") if field in link)
    gone = ("consumer.offset.sync.max.wait.ms", "promote.group.wait.ms")
    return link | {field: _without(link[field], *gone) for field in fields}


def _mirror_to_18(stored: Json) -> Json:
    """Drop the warning of a promote that has stopped waiting for a group."""
    mirror = dict(stored)
    if "warnings" in mirror:
        mirror["warnings"] = _without(mirror["warnings"], "GROUPS_STILL_ACTIVE")
    if mirror.get("before"):
        mirror["before"] = _mirror_to_18(mirror["before"])
    return mirror


def _set_to_18(record_set: Json) -> Json:
    """Count the records of a mirror as lost, because other clients may have written them. Nothing tells them apart."""
    loss = record_set.get("loss", {})
    is_of_mirror = record_set["cause"] in ("UNDO", "REBUILD", "TRIM", "DIVERGED")
    if not is_of_mirror or record_set.get("is_of_drill") or loss.get("offsets"):
        return record_set
    offsets = record_set.get("spans", {})
    is_of_source = (record_set["cause"], record_set["side"]) == ("DIVERGED", "remote")
    return {**record_set, "loss": {**loss, "offsets": offsets, "in_place": offsets if is_of_source else {}}}


def _renamed(value: Json, names: Mapping[str, str]) -> Json:
    return {names.get(name, name): content for name, content in value.items()}


def _without(value: Json, *dropped: str) -> Json:
    return {name: content for name, content in value.items() if name not in dropped}


# The steps to each format, by the kind of record. The other formats have only added fields and kinds.
_STEPS: Mapping[int, Mapping[str, Callable[[Json], Json]]] = {
    2: {"mirror": _mirror_to_2},
    7: {"partition": _partition_to_7},
    16: {
        "allocation": lambda assignment: _renamed(assignment, {"fillers": "gap_producer_ids"}),
        "claim": lambda claim: _without(claim, "released"),
        "detached": _detached_to_16,
        "link": _link_to_16,
        "mirror": _mirror_to_16,
        "operation": _operation_to_16,
        "route": _route_to_16,
    },
    17: {"mirror": _mirror_to_17},
    18: {
        "link": _link_to_18,
        "mirror": _mirror_to_18,
        "operation": lambda operation: _without(operation, "saves_records"),
        "set": _set_to_18,
    },
}
