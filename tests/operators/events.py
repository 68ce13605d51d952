"""What happens outside the product. An event that does not apply has no effect, so that any part of a play is a play."""

import time

from tests.operators import logs
from tests.operators.scene import REMOTE, Place
from tests.operators.settings import POLICY
from tests.support import groups, topics

DAY_MS = 86_400_000
_RECORDS = 3


def happen(play, words):
    """Carry out a step such as `write shop-a on remote old`, or `kill engine`."""
    if words[2:3] != ["on"]:
        _OF_MACHINES[" ".join(words)](play)
        return
    place = Place(words[1], words[3])
    if place.side in play.scene.running and (place in play.scene.logs) != (words[0] == "create"):
        _OF_TOPICS[words[0]](play, place, play.stage.clusters[place.side], *words[4:])


def _create(play, place, cluster, *words):
    """Create a topic with a past, unless it is `empty`. Other words are `partitions=N` and settings."""
    chosen = dict(word.split("=") for word in words if "=" in word)
    partitions = int(chosen.pop("partitions", 1))
    # A link that selects the topic would mirror it before its past is complete.
    is_empty = "empty" in words or play.scene.selects(place.name)
    topics.create(cluster.bootstrap_servers, place.name, partitions, config=chosen, is_empty=is_empty)
    log = logs.read(cluster)[place.name]
    play.ledger.created(place, chosen, log, is_active=place.side == play.scene.active_side)


def _write(play, place, cluster, age="now"):
    """Write to each partition, with timestamps that are `now`, `old` or `untimed`. One key is always the same."""
    timestamp = -1 if age == "untimed" else int(time.time() * 1000) - 3 * DAY_MS * (age == "old")
    for partition in play.scene.logs[place].ends:
        values = [b"record %d" % (len(play.ledger.acknowledged) + number) for number in range(_RECORDS)]
        entries = list(zip([b"same", *values[1:]], values, strict=True))
        play.ledger.written(place, logs.append(cluster, place.name, partition, entries, timestamp))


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
    log = play.scene.logs[place]
    if "delete" in log.settings[POLICY]:
        starts = {index: max(log.starts[index], end - 2) for index, end in log.ends.items()}
        play.ledger.trimmed(place, starts, play.scene)
        topics.delete_records(cluster.bootstrap_servers, place.name, starts)


def _set(play, place, cluster, setting):
    name, value = setting.split("=")
    play.ledger.copies[place].choices.choose(name, value)
    topics.alter(cluster.bootstrap_servers, place.name, {name: value})


def _grow(play, place, cluster):
    topics.grow(cluster.bootstrap_servers, place.name, len(play.scene.logs[place].ends) + 1)


def _commit(play, place, cluster):
    groups.commit(cluster.bootstrap_servers, "app-1", place.name, play.scene.logs[place].ends)


def _delete(play, place, cluster):
    play.ledger.destroyed(place)
    topics.delete(cluster.bootstrap_servers, place.name)


def _kill_engine(play):
    play.stage.engine.kill()
    play.stage.engine.start()


def _build_remote(play):
    for place in play.ledger.copies:
        if place.side == REMOTE:
            play.ledger.destroyed(place)
    play.stage.build_remote()


def _start_gateway(play):
    if play.scene.route and play.scene.is_connected and not play.stage.has_gateway:
        play.stage.start_gateway()


def _import(play):
    if play.scene.link:
        play.stage.import_into_terraform(play.scene)


_OF_TOPICS = {
    "create": _create,
    "write": _write,
    "write-every-minute": _write_every_minute,
    "trim": _trim,
    "set": _set,
    "grow": _grow,
    "commit": _commit,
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
    "start gateway": _start_gateway,
    "stop gateway": lambda play: play.stage.stop_gateway(properly=True),
    "import into terraform": _import,
}
