"""Invariant 3: a command that is accepted has its effect, and a step changes nothing else.

Each function gets the command and the snapshot in which the engine has come to rest, and yields what is missing.
"""

from clusterlink_engine.cli.shared.common import properties
from clusterlink_proto import v1
from tests.operators import rest
from tests.operators.repertoire import UNDO
from tests.operators.snapshot import GROUP_FILTERS, LOCAL, REMOTE, TOPIC_FILTERS, Violation

_START = "mirror.start.offset.spec"
_SELECTIONS = {
    "topics": (TOPIC_FILTERS, "auto.create.mirror.topics.enable"),
    "groups": (GROUP_FILTERS, "consumer.offset.sync.enable"),
}
_OF_ALL = ("switchover", "route failover", "link delete")
# Parts of `Mirror.desired_state` that a command may change. A stop ends a pause.
_MAY_CHANGE = {
    "mirror pause": {"paused"},
    "mirror resume": {"paused"},
    "mirror update": {"retention"},
    "mirror promote": {"stopped", "paused"},
    "mirror failover": {"stopped", "paused"},
    "route failover": {"stopped", "paused"},
    "mirror reverse-and-start": {"direction", "paused", "config"},
    "mirror reverse-and-pause": {"direction", "paused", "config"},
    "mirror truncate-and-restore": {"direction", "stopped", "paused", "config"},
    UNDO: {"stopped", "paused"},
    "switchover": {"direction", "paused", "config"},
}


def missing(command, snapshot):
    """Yield the effects that an accepted command does not have yet."""
    if not command.is_accepted:
        return
    texts = list(_OF_COMMANDS.get(command.name, lambda *_: ())(command, snapshot))
    for before in command.accepted if command.name in _OF_MIRRORS else ():
        now = snapshot.mirrors.get(before.name)
        if now is None or not (now.is_pending and rest.may_wait(snapshot, now)):
            texts += [f"{now or before}: {text}" for text in _OF_MIRRORS[command.name](command, before, now, snapshot)]
    yield from (Violation(3, f"{command.name} has no effect", text) for text in texts)


def side_effects(command, before, snapshot):
    """Yield what a step has changed although it was not asked to. `command` is None for an outside event."""
    name = command.name if command and command.is_accepted else ""
    meant = before.mirrors.values() if name in _OF_ALL else command.accepted if name else ()
    for mirror in before.mirrors.values():
        now = snapshot.mirrors.get(mirror.name)
        is_switching = before.route is not None and before.route.phase != v1.ROUTE_PHASE_READY
        if (
            is_switching
            or mirror.is_pending
            or mirror.state == "CREATING"
            or (mirror in meant and name.endswith("delete"))
        ):
            continue
        changed = {key for key, value in mirror.desired_state.items() if now is None or now.desired_state[key] != value}
        if command and command.name == "mirror resume" and mirror in command.named and mirror.state == "FAILED":
            changed -= {"paused"}  # Its other partitions continue, and the exit code says that the failed ones do not.
        if changed - (_MAY_CHANGE.get(name, set()) if mirror in meant else set()):
            yield Violation(
                3,
                "a mirror topic changes unasked",
                f"{mirror}: {mirror.desired_state}, now {now and now.desired_state}",
            )
    if name not in ("link create", "link delete"):
        named = _named_properties(command) if name else {}
        for key, value in before.properties.items():
            if key not in named and snapshot.properties.get(key) != value:
                yield Violation(3, "the link changes unasked", f"{key} was {value}, is {snapshot.properties.get(key)}")
    for mirror in snapshot.mirrors.values():
        topic = mirror.message.source_topic
        is_selected = before.selects(topic) or snapshot.selects(topic)
        if mirror.name not in before.mirrors and mirror.message.automatic and not is_selected:
            yield Violation(3, "a topic is mirrored unasked", mirror)


def _named_properties(command):
    """Return the properties that a command sets. The value is None if it is compared elsewhere."""
    options = command.options
    if command.name in ("link pause", "link resume"):
        return {"cluster.link.paused": str(command.name == "link pause").lower()}
    if not command.name.startswith("link") or not hasattr(options, "config"):
        return {}
    named = dict(properties(options.config))
    named |= {"link.mode": options.mode} if options.mode else {}
    named |= {"bootstrap.servers": None} if options.bootstrap else {}
    for kind, (filters, enable) in _SELECTIONS.items():
        named |= {enable: "true"} if getattr(options, f"include_{kind}") else {}
        named |= {filters: None} if getattr(options, f"include_{kind}") or getattr(options, f"exclude_{kind}") else {}
    return named


def _link_change(command, snapshot):
    for name, value in _named_properties(command).items():
        present = snapshot.properties.get(name, "")
        if value and not value.startswith("{") and set(present.split(",")) != set(value.split(",")):
            yield f"{name} is {present}, not {value}"
    for kind, (name, _) in _SELECTIONS.items():
        is_replaced = name in properties(getattr(command.options, "config", []))
        for word in () if is_replaced else ("include", "exclude"):
            given = getattr(command.options, f"{word}_{kind}", None)
            wanted = ",".join(command.before.filters(name, word.upper()) if given is None else given)
            if set((present := ",".join(snapshot.filters(name, word.upper()))).split(",")) != set(wanted.split(",")):
                yield f"the link's {kind} {word} '{present}', not '{wanted}'"
    if getattr(command.options, "remote_cluster", None) and snapshot.is_built_again:
        yield "the link still has the former cluster id"


def _link_delete(command, snapshot):
    if snapshot.link is not None:
        yield "the link still exists"


def _create(command, snapshot):
    options = command.options
    topic = options.source_topic or options.name
    mirror = next((one for one in snapshot.mirrors.values() if one.message.source_topic == topic), None)
    if mirror is None:
        yield f"{topic} has no mirror topic"
    elif (mirror.message.retention_ms, dict(mirror.message.config)) != (options.retention, properties(options.config)):
        yield f"{mirror} has {mirror.desired_state}"
    elif mirror.place not in command.before.logs:
        yield from _first_copy(mirror, snapshot, snapshot.properties[_START])


def _adopt(command, snapshot):
    for name in command.options.names if command.printed.code == 0 else ():
        mirror = snapshot.mirrors.get(name)
        if mirror is None or mirror.message.topic_id != command.before.logs[mirror.place].id:
            yield f"the topic {name} has not become a mirror"


def _first_copy(mirror, snapshot, start):
    """Yield the records that a new copy lacks although it starts at the beginning."""
    is_whole = start in ("", "earliest") and not mirror.message.retention_ms and not mirror.has_kept_retention
    if is_whole and mirror.is_copying and snapshot.is_connected and mirror.place in snapshot.logs:
        source, log = snapshot.logs[mirror.source], snapshot.logs[mirror.place]
        if any(record.offset < log.starts.get(record.partition, 0) for record in source.records):
            yield f"the copy starts at {log.starts}, its source at {source.starts}"


def _route_change(command, snapshot):
    options, route = command.options, snapshot.route
    if (route is None) != (command.name == "route delete"):
        yield "the route is as before"
    elif route and options.max_pause not in (0, route.max_pause_ms):
        yield f"the longest pause is {route.max_pause_ms} ms"
    elif route and (options.topic or getattr(options, "all_topics", False)) and {*route.topics} != {*options.topic}:
        yield f"the route has the topics {route.topics}"


def _switchover(command, snapshot):
    route = snapshot.route
    if route is None or not snapshot.is_connected:
        return
    if route.phase != v1.ROUTE_PHASE_READY:
        yield f"the route is {v1.RoutePhase.Name(route.phase)}"
    elif command.printed.code == 0 and command.options.wait and not command.options.cancel:
        for mirror in command.before.mirrors.values():
            is_moved = mirror.name in route.topics or not route.topics
            if is_moved and not mirror.is_stopped and snapshot.mirrors[mirror.name].source.side != command.options.to:
                yield f"{mirror} has not moved"


def _route_failover(command, snapshot):
    route = snapshot.route
    if route is None or command.before.route.active == v1.ROUTE_SIDE_LOCAL:
        return
    if (route.active, route.phase) != (v1.ROUTE_SIDE_LOCAL, v1.ROUTE_PHASE_READY):
        yield f"the route is {v1.RoutePhase.Name(route.phase)} on {v1.RouteSide.Name(route.active)}"
    for name, mirror in snapshot.mirrors.items():
        if name in command.before.mirrors and name in (route.topics or snapshot.mirrors) and not mirror.is_stopped:
            yield f"{mirror} is not STOPPED"


def _pause(command, before, now, snapshot):
    if now.message.paused != (command.name == "mirror pause"):
        yield f"paused is {now.message.paused}"


def _update(command, before, now, snapshot):
    if now.message.retention_ms != command.options.retention:
        yield f"its retention is {now.message.retention_ms}"


def _stop(command, before, now, snapshot):
    """Yield what is missing after a promote or reverse, or its cancellation."""
    if command.options.cancel:
        yield from ["it still waits"] * (now.is_pending and before.state != "PENDING_MIRROR")
        return
    if (now.state == "FAILED" and command.printed.code != 0) or before.is_stopped:
        return
    is_outward = vars(command.options).get("direction") != "REMOTE_TO_LOCAL"
    if command.name != "mirror promote" and is_outward == before.is_reversed:
        yield from ["it was reversed again"] * (now.source != before.source and not before.is_pending)
        return
    if command.name == "mirror promote":
        yield from ["it is not STOPPED"] * (not now.is_stopped)
        if command.options.block_producers and not now.message.producers_blocked:
            yield "producers are not blocked"
    elif now.source == before.source and before.state != "PENDING_MIRROR":
        yield "the direction is as before"
    elif now.message.paused != (command.name == "mirror reverse-and-pause"):
        yield f"paused is {now.message.paused}"
    source, log = command.before.logs.get(before.source), snapshot.logs.get(before.place)
    if source and log and any(log.ends.get(index, 0) < end for index, end in source.ends.items()):
        yield f"it ends at {log.ends}, before its source at {source.ends}"


def _failover(command, before, now, snapshot):
    if not now.is_stopped:
        yield "it is not STOPPED"
    elif command.options.skip_offsets and not before.is_stopped and (log := snapshot.logs.get(now.place)):
        cuts = now.message.cut_offsets.items()
        if any(log.ends[index] < cut + command.options.skip_offsets for index, cut in cuts):
            yield f"it ends at {log.ends}, and has not skipped offsets"


def _restore(command, before, now, snapshot):
    if not before.is_stopped:
        return
    if now.source == before.source or now.is_stopped:
        yield "the former source is not its mirror"
    if now.message.topic_id != before.message.source_topic_id:
        yield from _first_copy(now, snapshot, command.options.start_offset)
    yield from _continued(command, now)


def _undo(command, before, now, snapshot):
    if now.source != before.source or now.is_stopped:
        yield "it is not a mirror again"
    if snapshot.logs[before.source].ends != command.before.logs[before.source].ends:
        yield "its source has changed"
    yield from _continued(command, now)


def _repair(command, before, now, snapshot):
    is_replaced = now.message.topic_id != before.message.topic_id
    if now.state == "FAILED" or (is_replaced and command.options.differences != "recopy"):
        yield "it does not continue"
    if command.options.differences == "trim" and now.message.diverged_ranges:
        yield "it still has diverged ranges"
    yield from _continued(command, now)


def _continued(command, now):
    """Yield what is wrong after a topic with records has become a mirror."""
    had_ranges = command.before.mirrors[now.name].message.diverged_ranges
    if now.message.diverged_ranges and not (command.options.differences == "keep" or had_ranges):
        yield "it has diverged unasked"


def _rebuild(command, before, now, snapshot):
    """Yield what is missing after a rebuild. It may say that it changes nothing, but only if the mirror can continue."""
    is_replaced = before.source in command.before.logs and not command.before.has_source(before)
    if not snapshot.is_connected or now.message.paused or before.is_stopped:
        return
    if is_replaced or "nothing is changed" not in command.text:
        if now.message.topic_id == before.message.topic_id or now.state == "FAILED":
            yield "it was not copied again"
        elif not now.is_reversed:
            yield from _first_copy(now, snapshot, snapshot.properties[_START])


def _clear_warnings(command, before, now, snapshot):
    if len(now.message.warnings) > bool(now.message.diverged_ranges):
        yield "it still has warnings"


def _unblock(command, before, now, snapshot):
    if now.message.producers_blocked and snapshot.is_connected:
        yield "producers are still blocked"


def _acknowledge(command, before, now, snapshot):
    # The engine may see newer records only afterwards, and no user can have known of these.
    newer = max(now.message.former_source.records - before.message.former_source.records, 0)
    if now.message.former_source.unacknowledged_records > newer and before.message.former_source.unacknowledged_records:
        yield "the records are not acknowledged"


def _delete(command, before, now, snapshot):
    if before.place.side == REMOTE and not snapshot.is_connected:
        return
    log, former = snapshot.logs.get(before.place), command.before.logs.get(before.place)
    if now is not None and now.message.topic_id == before.message.topic_id:
        yield "it still exists"
    elif command.options.delete_topic and log and former and log.id == former.id:
        yield "its topic still exists"


def _failback(command, snapshot):
    """Yield the new topics of the local cluster that a failback leaves behind without naming them."""
    if command.options.all and not command.options.cancel and command.before.active_side == LOCAL:
        for place in snapshot.unmirrored(LOCAL) if snapshot.active_side == REMOTE else ():
            if snapshot.selects(place.name) and place.name not in command.text:
                yield f"{place} matches the filters, stays behind, and is not named"


_OF_COMMANDS = {
    **dict.fromkeys(("link create", "link update", "link configuration update"), _link_change),
    **dict.fromkeys(("link pause", "link resume"), _link_change),
    **dict.fromkeys(("route create", "route update", "route delete"), _route_change),
    **dict.fromkeys(("mirror reverse-and-start", "mirror reverse-and-pause"), _failback),
    "link delete": _link_delete,
    "mirror create": _create,
    "mirror adopt": _adopt,
    "switchover": _switchover,
    "route failover": _route_failover,
}
_OF_MIRRORS = {
    **dict.fromkeys(("mirror pause", "mirror resume"), _pause),
    **dict.fromkeys(("mirror promote", "mirror reverse-and-start", "mirror reverse-and-pause"), _stop),
    "mirror update": _update,
    "mirror failover": _failover,
    "mirror truncate-and-restore": _restore,
    "mirror rebuild": _rebuild,
    "mirror repair": _repair,
    UNDO: _undo,
    "mirror clear-warnings": _clear_warnings,
    "mirror unblock-producers": _unblock,
    "mirror acknowledge": _acknowledge,
    "mirror delete": _delete,
}
CHECKED = _OF_COMMANDS.keys() | _OF_MIRRORS.keys()
"""Commands whose effects are known."""
