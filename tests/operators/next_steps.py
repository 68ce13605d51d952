"""Invariant 8: an operator who only pastes the next steps of the screens gets a healthy link, and the lost records.

Each command that a screen advises is accepted. In the end, the group will get each acknowledged record that a failover has left
behind, unless the product names it as one that cannot be replayed. This runs after the ledger has closed, because it does not
know failbacks and replays.
"""

import shlex
import time

from clusterlink_engine.cli.main import make_parser
from tests.operators.consumers import GROUP
from tests.operators.scenes import REQUIRED
from tests.operators.snapshot import LINK, Violation
from tests.support import groups

_MAX_STEPS = 12
_LOOK_SECONDS = 0.2

# Statuses of records in a set with which the product says that no replay returns them.
_NAMED = ("UNREPLAYABLE", "SAVED", "TRANSACTIONAL")


class LeftBehind:
    """Acknowledged records that only the former sources of failed-over mirror topics have had."""

    def __init__(self):
        self.by_mirror = {}
        self._of_failover = {}

    def note_restores(self, snapshot, ledger):
        """Look at a snapshot before the ledger, which forgets what `--discard` has excused when a topic is replaced."""
        for name in self.by_mirror.keys() - snapshot.mirrors.keys():
            del self.by_mirror[name]
        for name, (source, records) in list(self._of_failover.items()):
            mirror = snapshot.mirrors.get(name)
            if mirror is None or not mirror.is_stopped:
                del self._of_failover[name]
            if mirror is not None and not mirror.is_stopped and mirror.place == source:  # Its restore has begun.
                self.by_mirror.setdefault(name, set()).update(records - ledger.copies[source].excused)

    def note_failovers(self, snapshot, ledger):
        """Look at a snapshot after the ledger."""
        for mirror in snapshot.mirrors.values():
            is_real = mirror.is_stopped and mirror.stop == "FAILOVER" and not mirror.message.stop_options.drill
            if is_real and mirror.source in snapshot.logs:
                cuts = mirror.message.cut_offsets
                tail = {each for each in snapshot.records(mirror.source) if each.offset >= cuts.get(each.partition, 0)}
                acknowledged = (tail & ledger.acknowledged.keys()) - ledger.copies[mirror.source].ended
                self._of_failover[mirror.name] = mirror.source, acknowledged


def follow(play):
    """Paste next steps until `status` has no screen any more, and look for the records.

    Raises:
        Violation: A step is refused, they do not end, or records have not come back.
    """
    for _ in range(_MAX_STEPS):
        command = _next_command(play)
        if command is None:
            _require_records(play)
            return
        _paste(play, command)
        play.snapshot = play.stage.look()
        play.left_behind.note_restores(play.snapshot, play.ledger)
        play.left_behind.note_failovers(play.snapshot, play.ledger)
    raise Violation(8, "the next steps do not end", command)


def _next_command(play):
    """Return the command with which the screen of the link ends, or None if there is no screen."""
    end = time.monotonic() + play.max_wait
    while screens := play.stage.engine.status().screens:
        (screen,) = screens
        is_unchecked = screen.kind == "SOURCE_DOWN" or "not checked yet" in screen.headline
        if screen.rows[-1].command and not is_unchecked:
            return screen.rows[-1].command
        if play.snapshot.is_built_again or not play.snapshot.is_connected:
            return None  # No step helps while the remote cluster is another one. Invariant 4 has seen to that.
        if time.monotonic() > end:
            raise Violation(8, "a screen has no next step", screen)
        time.sleep(_LOOK_SECONDS)
    return None


def _paste(play, command):
    words = shlex.split(command)[1:]
    parser = make_parser().parse_args(words).parser
    words += ["--yes"] * bool(parser.option("--yes"))
    if play.stage.scene.permissions == REQUIRED:  # The manual says what an operator without the optional rights needs.
        words += ["--ignore-transactions"] * bool(parser.option("--ignore-transactions"))
        play.stage.grant_optional_rights()
    play.transcript.append(f"# next step: {command}")
    printed = play.stage.run(words, play.max_wait)
    if printed.was_interrupted and "for another write to" in printed.stderr:  # It has said for how long it waits.
        printed = play.stage.run(words, 2 * play.max_wait)
    play.say(printed.stderr + printed.stdout)
    if printed.code:
        raise Violation(8, "a next step is refused", f"{command}: {printed.stderr}{printed.stdout}")


def _require_records(play):
    snapshot = play.snapshot = play.stage.look()
    sets = [each for each in play.stage.engine.status().record_sets if each.link == LINK]
    named = {each.mirror_topic for each in sets if any(part.status in _NAMED for part in each.parts)}
    for name, lost in play.left_behind.by_mirror.items():
        mirror = snapshot.mirrors.get(name)
        if mirror is None or name in named or mirror.source not in snapshot.logs:
            continue
        place = mirror.place if mirror.is_stopped else mirror.source
        log = snapshot.logs[place]
        offsets = groups.offsets(play.stage.clusters[place.side].bootstrap_servers, GROUP)
        ahead = [each for each in log.records if each.offset >= offsets.get((place.name, each.partition), 0)]
        missing = {(each.key, each.value) for each in lost} - {(each.key, each.value) for each in ahead}
        if "compact" in log.settings["cleanup.policy"]:  # Any newer record of the key will do.
            missing = {entry for entry in missing if entry[0] not in {each.key for each in log.records}}
        if missing:
            raise Violation(8, "lost records have not come back", f"{GROUP} will not get {len(missing)} of {place}")
