"""Run a command as a careful operator does: read its preview, accept it, and compare the outcome with it."""

import json
import time
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from unittest.mock import patch

from clusterlink_engine.checks.facts.route import RECENT_MS
from clusterlink_engine.cli.main import make_parser
from clusterlink_engine.cli.shared import waiting
from tests.operators import rest
from tests.operators.consumers import GROUP
from tests.operators.repertoire import UNDO
from tests.operators.scenes import REQUIRED
from tests.operators.shell import Printed
from tests.operators.snapshot import LOCAL, Snapshot, Violation
from tests.support import groups

_EXIT_WAITING = 3
_STAYS_IN_EFFECT = "stays in effect: the engine carries it out"
_GLANCE_SECONDS = 0.5  # For a command that cannot end.


@dataclass
class Command:
    """Command that was run.

    Attributes:
        name: Its words, such as "mirror pause".
        options: Its parsed arguments.
        before: Snapshot in which it was run.
        directory: Its working directory.
        printed: Its outcome.
        preview: JSON of its dry run, if there is one.
        text: What the dry run and the command have told the operator.
        was_disturbed: Whether outside events have come between its preview and its start.
        accepted: Mirror topics for which it was accepted, as they were before.
    """

    name: str
    options: object
    before: Snapshot
    directory: Path
    printed: Printed = None
    preview: dict = field(default_factory=dict)
    text: str = ""
    was_disturbed: bool = False
    accepted: list = field(default_factory=list)

    @property
    def is_accepted(self):
        """Whether it has succeeded or still continues, at least for some mirror topics."""
        return bool(self.accepted) or _goes_on(self.printed)

    @property
    def has_effect(self):
        """Whether it was accepted, and did not say that there was nothing to do."""
        is_idle = (
            "nothing is changed" in self.text or "Nothing to do" in self.text or "to which this applies" in self.text
        )
        results = self.preview.get("results")
        return self.is_accepted and not is_idle and not (results and all(one.get("message") for one in results))

    @property
    def named(self):
        """Mirror topics that it is meant for."""
        if self.name == UNDO:
            return [one for one in self.before.mirrors.values() if one.stop == "FAILOVER"]
        if not self.name.startswith("mirror"):
            return []
        names = getattr(self.options, "names", None) or [getattr(self.options, "name", "")]
        return [one for one in self.before.mirrors.values() if one.name in names or getattr(self.options, "all", False)]


def _goes_on(printed):
    return printed.code in (0, _EXIT_WAITING) or printed.was_interrupted


def _is_carried_out(result):
    return result.get("reason", "") in ("", "UNFINISHED") or _STAYS_IN_EFFECT in result["message"]


def run(play, words):
    """Run a command after its dry run, and tell the ledger what it moves and what it gives up.

    Raises:
        Violation: The dry run has changed something, or was wrong about the command.
    """
    words = [*words, *_of_scene(play, words)]
    options = make_parser().parse_args(words)
    command = Command(options.parser.prog.removeprefix("clusterlink "), options, play.snapshot, play.stage.directory)
    dry = _dry_run(play, words, command) if options.parser.option("--dry-run") else None
    with _disturbed(play, words, command):
        command.printed = printed = play.stage.run([*words, "-o", "json"], _seconds(play, command))
    command.text += printed.stderr
    play.say(printed.stderr)
    if "failed unexpectedly" in command.text:
        raise Violation(3, "the engine crashes", command.text)
    if "results" in (outcome := _json(printed)):
        names = [one["name"] for one in outcome["results"] if _is_carried_out(one)]
    elif _STAYS_IN_EFFECT in printed.stderr:
        names = [mirror.name for mirror in command.named]
    elif "results" in command.preview:
        names = [one["name"] for one in command.preview["results"] if _goes_on(printed) and not one.get("reason")]
    else:
        names = [mirror.name for mirror in command.named if _goes_on(printed)]
    command.accepted = [mirror for mirror in command.named if mirror.name in names]
    if dry is not None and play.was_at_rest and not command.was_disturbed:
        _compare(dry, command)
    for mirror in command.accepted:
        _LOSSES.get(command.name, lambda *_: None)(command, mirror, play.ledger.copies)
    _tell_consumers(play, command)
    return command


def _of_scene(play, words):
    """Return the flags that the manual tells an operator to add in the scene of a play."""
    if words[:2] == ["link", "create"]:
        return play.stage.link_flags()
    if "--remote-bootstrap-server" in words:  # A password is never sent to a new address by itself.
        return play.stage.login_flags()
    has_flag = make_parser().parse_args(words).parser.option("--ignore-transactions")
    return ["--ignore-transactions"] if has_flag and play.stage.scene.permissions == REQUIRED else []


def _tell_consumers(play, command):
    if command.is_accepted:
        play.consumers.previewed(command)
    for mirror in command.accepted if command.name in (UNDO, "mirror truncate-and-restore") else ():
        play.consumers.resumed(mirror, was_drill=command.name == UNDO and _runs_at_source(play, mirror))


def _runs_at_source(play, mirror):
    """Return whether the link copies offsets that the group has on all partitions of the source of a mirror topic."""
    snapshot = play.snapshot
    if not snapshot.selects_group or mirror.source not in snapshot.logs:
        return False
    offsets = groups.offsets(play.stage.clusters[mirror.source.side].bootstrap_servers, GROUP)
    return all((mirror.source.name, index) in offsets for index in snapshot.logs[mirror.source].ends)


@contextmanager
def _disturbed(play, words, command):
    """Play the events of `meanwhile` after the command has shown its own preview, if it starts an operation."""
    carry_out = waiting.carry_out

    def later(*arguments):
        if play.meanwhile:
            play.disturb(words)
            command.was_disturbed, command.before = True, play.snapshot
        return carry_out(*arguments)

    with patch.object(waiting, "carry_out", later):
        yield


def _json(printed):
    return json.loads(printed.stdout) if printed.stdout.startswith("{") else {}


def _dry_run(play, words, command):
    if command.name == "switchover" and command.options.cancel:
        return None
    words = [*words, "--dry-run", "-o", "json"]
    dry = play.stage.run(words, play.max_wait)
    if dry.code and "after its last write" in dry.stdout:
        # Follow the advice. Otherwise this refusal could expire between the preview and the command.
        time.sleep(RECENT_MS / 1000)
        dry = play.stage.run(words, play.max_wait)
    command.preview, command.text = _json(dry), dry.stderr
    if play.was_at_rest:
        after = play.stage.look()
        changed = [
            mirror
            for mirror in command.named
            if not mirror.is_pending
            and (now := after.mirrors.get(mirror.name))
            and now.desired_state != mirror.desired_state
        ]
        if changed or after.properties != command.before.properties:
            raise Violation(3, "a dry run has an effect", command.name)
    return dry


def _seconds(play, command):
    """Return for how long the operator waits for a command."""
    snapshot = command.before
    is_patient = (getattr(command.options, "quiet_for", 0) or 0) >= rest.LONG_WAIT_MS
    if command.name == "mirror failover":
        is_blocked = not snapshot.is_connected and any(mirror.place.side != LOCAL for mirror in command.named)
    elif command.name in ("mirror truncate-and-restore", "mirror repair", UNDO):
        is_blocked = not snapshot.is_connected
    else:
        is_blocked = not snapshot.is_connected or any(rest.may_wait(snapshot, mirror) for mirror in command.named)
    return _GLANCE_SECONDS if is_patient or is_blocked else play.max_wait


def _compare(dry, command):
    """Check that a command is accepted if its preview says so, and otherwise not."""
    snapshot = command.before
    is_calm = snapshot.is_connected and not any(
        mirror.is_pending or not snapshot.has_source(mirror) for mirror in snapshot.mirrors.values()
    )
    if dry.code == 0 and not _goes_on(command.printed) and is_calm and command.name != "mirror resume":
        raise Violation(3, "the preview allows what fails", f"{command.printed.stdout}{command.printed.stderr}")
    if dry.code != 0 and command.printed.code == 0 and is_calm:
        raise Violation(3, "the preview refuses what succeeds", f"{dry.stdout}{dry.stderr}")


def _of_delete(command, mirror, copies):
    """Let `--delete-topic` give all records up. Without it, an incomplete first copy is deleted too."""
    (result,) = [one for one in command.preview["results"] if one["name"] == mirror.name]
    copy = copies[mirror.place]
    if command.options.delete_topic or result["mirror_topic"].get("incomplete"):
        copy.is_doomed = True
        copy.movable |= copy.had
        copy.excused |= copy.had if command.options.delete_topic else set()
    elif mirror.place.side != LOCAL and not command.before.is_connected and copy.is_doomed:
        copy.is_doomed, copy.excused, copy.movable = (
            False,
            set(),
            set(),
        )  # A detach replaces a deletion that still waits.


def _discards(command, copies, own, other):
    """Let `--discard` give up what the other topic lacks. Its retention may have deleted more since the last snapshot."""
    if command.options.discard:
        copies[own].excused |= copies[own].had - (command.before.records(other) - copies[other].ended)


def _of_rebuild(command, mirror, copies):
    if "will be deleted with its data" in command.text:
        copies[mirror.place].movable |= copies[mirror.place].had
        _discards(command, copies, mirror.place, mirror.source)


def _of_restore(command, mirror, copies):
    if mirror.is_stopped == (command.name == "mirror repair"):
        return
    own, other = (mirror.source, mirror.place) if command.name.endswith("restore") else (mirror.place, mirror.source)
    if " deleted on the " in command.text or "The mirror loses all records" in command.text:
        copies[own].movable |= copies[own].had
    _discards(command, copies, own, other)


def _of_update(command, mirror, copies):
    if not command.options.retention and mirror.place.side == LOCAL and mirror.message.retention_ms:
        copies[mirror.place].excused |= copies[mirror.place].had - command.before.records(mirror.source)


_LOSSES = {
    "mirror delete": _of_delete,
    "mirror rebuild": _of_rebuild,
    **dict.fromkeys(("mirror truncate-and-restore", "mirror repair", UNDO), _of_restore),
    "mirror update": _of_update,
}
