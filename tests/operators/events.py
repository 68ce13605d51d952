"""What happens outside the product. An event that does not apply has no effect, so that any part of a play is a play."""

import time

from tests.operators import logs
from tests.operators.consumers import GROUP
from tests.operators.scenes import TWO_SITES
from tests.operators.settings import POLICY
from tests.operators.snapshot import REMOTE, Place
from tests.support import calls, groups, topics

DAY_MS = 86_400_000
_RECORDS = 3


def happen(play, words):
    """Carry out a step such as `write shop-a on remote old`, or `kill engine`."""
    if words[2:3] != ["on"]:
        _OF_MACHINES[" ".join(words)](play)
        return
    place = Place(words[1], words[3])
    if place.side in play.snapshot.running and (place in play.snapshot.logs) != (words[0] == "create"):
        _OF_TOPICS[words[0]](play, place, play.stage.clusters[place.side], *words[4:])


def _create(play, place, cluster, *words):
    """Create a topic with a past, unless it is `empty`. Other words are `partitions=N` and settings."""
    chosen = dict(word.split("=") for word in words if "=" in word)
    partitions = int(chosen.pop("partitions", 1))
    # A link that selects the topic would mirror it before its past is complete.
    is_empty = "empty" in words or play.snapshot.selects(place.name)
    topics.create(cluster.bootstrap_servers, place.name, partitions, config=chosen, is_empty=is_empty)
    log = logs.read(cluster)[place.name]
    play.ledger.created(place, chosen, log, is_active=place.side == play.snapshot.active_side)


def _write(play, place, cluster, age="now"):
    """Write to each partition, with timestamps that are `now`, `old` or `untimed`. One key is always the same."""
    timestamp = -1 if age == "untimed" else int(time.time() * 1000) - 3 * DAY_MS * (age == "old")
    for partition in play.snapshot.logs[place].ends:
        values = [b"record %d" % (len(play.ledger.acknowledged) + number) for number in range(_RECORDS)]
        entries = list(zip([b"same", *values[1:]], values, strict=True))
        records = logs.append(cluster, place.name, partition, entries, timestamp)
        play.ledger.written(place, records)
        if play.stage.registries is not None:
            play.stage.registries.register(place, records, play.snapshot)


def _write_every_minute(play, place, _cluster):
    """Start a producer that the engine's check for running producers cannot notice."""
    play.slow_producers[place] = 0.0


def write_slowly(play):
    """Let the producers write whose minute is over."""
    for place, due_at in play.slow_producers.items():
        if time.monotonic() >= due_at:
            play.slow_producers[place] = time.monotonic() + 60
            happen(play, ["write", place.name, "on", place.side])


def _trim(play, place, cluster):
    """Delete all records but the last two offsets of each partition."""
    log = play.snapshot.logs[place]
    if "delete" in log.settings[POLICY]:
        starts = {index: max(log.starts[index], end - 2) for index, end in log.ends.items()}
        play.ledger.trimmed(place, starts, play.snapshot)
        topics.delete_records(cluster.bootstrap_servers, place.name, starts)


def _set(play, place, cluster, setting):
    name, value = setting.split("=")
    play.ledger.copies[place].choices.choose(name, value)
    topics.alter(cluster.bootstrap_servers, place.name, {name: value})


def _grow(play, place, cluster):
    topics.grow(cluster.bootstrap_servers, place.name, len(play.snapshot.logs[place].ends) + 1)


def _may_work(play, place):
    """Return whether the manual lets the group work on a topic now."""
    mirror = play.snapshot.mirror_at(place)
    if mirror is None:
        return play.ledger.copies[place].choices.role == "normal"
    if mirror.is_pending:
        return False
    if mirror.is_stopped:
        return place == mirror.place
    return place == mirror.source or (play.stage.scene.layout == TWO_SITES and play.snapshot.syncs(mirror))


def _read(play, place, cluster, count=2):
    """Let the group process some records of each partition. If it has worked at the other site, it moves first."""
    if not _may_work(play, place):
        return
    snapshot, consumers = play.snapshot, play.consumers
    mirror = snapshot.mirror_at(place)
    if mirror and snapshot.syncs(mirror) and consumers.sides.get(snapshot.source_name(place)) != place.side:
        play.stage.wait_for_offsets()
    offsets = groups.offsets(cluster.bootstrap_servers, GROUP).items()
    committed = {index: offset for (topic, index), offset in offsets if topic == place.name}
    ended = set().union(*(play.ledger.copies[one].ended for one in (mirror.source, mirror.place))) if mirror else set()
    reached = consumers.read(snapshot, place, committed, int(count), ended)
    groups.commit(cluster.bootstrap_servers, GROUP, place.name, reached)


def _synced_mirror(play, place):
    """Return the mirror topic of a topic on which an operator may change the offsets of the group now, or None."""
    mirror = play.snapshot.mirror_at(place)
    return mirror if mirror and play.snapshot.syncs(mirror) and _may_work(play, place) else None


def _rewind(play, mirror, starts=None):
    records = play.snapshot.records(mirror.source) | play.snapshot.records(mirror.place)
    play.consumers.rewound({one for one in records if one.offset >= (starts or {}).get(one.partition, 0)})
    play.stage.wait_for_offsets()


def _reset(play, place, cluster):
    """Reset the group to the start of a topic."""
    if mirror := _synced_mirror(play, place):
        play.stage.wait_for_offsets()
        before = groups.offsets(cluster.bootstrap_servers, GROUP)
        starts = play.snapshot.logs[place].starts
        groups.commit(cluster.bootstrap_servers, GROUP, place.name, starts)
        # The engine cannot see a reset that changes nothing.
        if all(before.get((place.name, index)) != start for index, start in starts.items()):
            _rewind(play, mirror, starts)


def _forget(play, place, _cluster):
    """Delete the offsets of the group on both clusters, with a sync between them."""
    if mirror := _synced_mirror(play, place):
        for each in sorted((mirror.source, mirror.place), key=lambda each: each != place):
            play.stage.wait_for_offsets()
            calls.delete_offsets(play.stage.clusters[each.side], GROUP, each.name, play.snapshot.logs[each].ends)
        _rewind(play, mirror)


def _delete(play, place, cluster):
    play.ledger.destroyed(place)
    topics.delete(cluster.bootstrap_servers, place.name)


def _kill_engine(play):
    play.stage.engine.kill()
    play.stage.engine.start()


def _kill_second_engine(play):
    if play.stage.second_engine is not None and REMOTE in play.snapshot.running:
        play.stage.second_engine.kill()
        play.stage.second_engine.start()


def _build_remote(play):
    for place in play.ledger.copies:
        if place.side == REMOTE:
            play.ledger.destroyed(place)
    play.stage.build_remote()


def _start_gateway(play):
    if play.snapshot.route and play.snapshot.is_connected and not play.stage.has_gateway:
        play.stage.start_gateway()


def _import(play):
    if play.snapshot.link:
        play.stage.import_into_terraform(play.snapshot)


_OF_TOPICS = {
    "create": _create,
    "write": _write,
    "write-every-minute": _write_every_minute,
    "trim": _trim,
    "set": _set,
    "grow": _grow,
    "read": _read,
    "reset": _reset,
    "forget": _forget,
    "delete": _delete,
}
_OF_MACHINES = {
    "wait": lambda _: None,
    "cut network": lambda play: play.stage.cut(),
    "mend network": lambda play: play.stage.mend(),
    "kill remote": lambda play: play.stage.clusters[REMOTE].nodes[0].kill(),
    "start remote": lambda play: play.stage.start_remote(),
    "build remote again": _build_remote,
    "set quotas": lambda play: play.stage.set_quotas(100),
    "lift quotas": lambda play: play.stage.set_quotas(None),
    "kill engine": _kill_engine,
    "kill second engine": _kill_second_engine,
    "grant the optional rights": lambda play: play.stage.grant_optional_rights(),
    "start gateway": _start_gateway,
    "stop gateway": lambda play: play.stage.stop_gateway(properly=True),
    "import into terraform": _import,
}
