"""A play: lines with real commands and outside events. The invariants are checked after each of them."""

import shlex
import textwrap
import time

from tests.operators import commands, effects, events, next_steps, pipeline, recovery, reports, rest
from tests.operators.consumers import Consumers
from tests.operators.ledger import Ledger
from tests.operators.snapshot import Violation
from tests.support.waiting import MAX_WAIT

# After these steps, the effect of an earlier command is still due.
_HARMLESS = ("wait", "kill engine", "cut network", "mend network", "kill remote", "start remote")
_LOOK_SECONDS = 0.1


def lines_of(text):
    """Return the steps of a play, without comments."""
    return [step for line in text.splitlines() if (step := line.partition("#")[0].strip())]


class Play:
    """One play on a stage, with a new engine.

    Attributes:
        stage: Real parts.
        max_wait: Seconds after which something that has not happened is a violation.
        ledger: Oracle for records and settings.
        consumers: Oracle for the group.
        left_behind: Oracle for the records that failovers have lost.
        snapshot: Latest state.
        was_at_rest: Whether the engine had come to rest in that snapshot.
        before: State before the last step.
        command: Last step, if it was a command of the command line.
        meanwhile: Outside events that come between the preview of the next command and its start.
        slow_producers: Time of the next write of each producer that writes once a minute, by its place.
        steps: Lines that were played, without those of the recovery.
        transcript: All lines with the messages of the commands as comments. It is a play, too.
    """

    def __init__(self, stage, scene, max_wait=MAX_WAIT):
        stage.begin(scene)
        self.stage, self.max_wait = stage, max_wait
        self.ledger = Ledger(stage.read_set_aside)
        self.consumers = Consumers()
        self.left_behind = next_steps.LeftBehind()
        self.snapshot = self.before = stage.look()
        self.command = None
        self.was_at_rest = True
        self.steps, self.transcript = [], [str(scene)]
        self.meanwhile, self.slow_producers = [], {}
        self._due = None

    def perform(self, lines):
        """Play lines, and then find the way out.

        Raises:
            Violation: An invariant is broken.
        """
        for line in lines:
            self.do(line)
        self.meanwhile, self.slow_producers = [], {}
        recovery.recover(self)
        self.ledger.close()
        next_steps.follow(self)
        self.stage.check_other_teams()

    def do(self, line, note=""):
        """Play one line, and return whether the product has accepted it."""
        self.steps += [] if note else [line]
        self.transcript.append(f"# {note}: {line}" if note else line)
        words, was_at_rest = shlex.split(line), self.was_at_rest
        self.before, self.command, is_accepted = self.snapshot, None, True
        if line not in _HARMLESS:
            self._due = None
        if words[0] == "meanwhile":
            self.meanwhile.append(words[1:])
        elif words[0] == "clusterlink":
            self._due = self.command = commands.run(self, words[1:])
            is_accepted = self.command.is_accepted
            if words[1:3] == ["link", "create"] and is_accepted:
                self.stage.start_connector()
            if words[1:3] == ["mirror", "delete"]:
                named = (one for one in self.before.mirrors.values() if one.name in words or "--all" in words)
                self.ledger.detached.update(one.message.source_topic for one in named)
        elif words[0] == "terraform":
            is_accepted = pipeline.apply(self)
        else:
            events.happen(self, words)
        events.write_slowly(self)
        if "--no-wait" in words:  # The next step meets the operation while it runs.
            self._look()
            self.was_at_rest = False
            return is_accepted
        self._check_preview()
        self.come_to_rest()
        if was_at_rest and not (self.command and self.command.was_disturbed) and words[0] != "terraform":
            for violation in effects.side_effects(self.command, self.before, self.snapshot):
                raise violation
        return is_accepted

    def say(self, text):
        """Add the output of a step to the transcript."""
        for line in text.splitlines():
            self.transcript += textwrap.wrap(line, 120, initial_indent="#   ", subsequent_indent="#     ")

    def come_to_rest(self):
        """Wait until the engine has done everything that is due."""
        end = time.monotonic() + self.max_wait
        while True:
            self._look()
            found = [
                *rest.unrest(self.snapshot, self.ledger),
                *(effects.missing(self._due, self.snapshot) if self._due else ()),
            ]
            if registries := self.stage.registries:
                found += [*registries.unreadable(self.snapshot), *registries.locked_out(self.snapshot)]
            found = found or [
                *reports.false_health(self.stage.engine, self.snapshot, self.ledger),
                *reports.false_facts(self.snapshot),
            ]
            if not found:
                break
            if time.monotonic() > end:
                raise found[0]
            time.sleep(_LOOK_SECONDS)
        for place, log in self.snapshot.logs.items():
            self.ledger.copies[place].choices.confirm(log.settings)
        self.was_at_rest = True

    def disturb(self, command_words):
        """Play the events that come between a preview and its command."""
        due, self.meanwhile = self.meanwhile, []
        for words in due:
            if words == ["dry", "run"]:
                self.stage.run([*command_words, "--dry-run"], self.max_wait)
            else:
                events.happen(self, words)
        self._look()

    def _check_preview(self):
        if results := reports.preview(self.stage.engine, self.snapshot):
            self._look()
            for violation in reports.understated_loss(results, self.snapshot, self.ledger):
                raise violation
        if reports.first_copies(self.snapshot, self.ledger) and reports.is_ready(self.stage.engine):
            self._look()  # They may have caught up meanwhile.
            for mirror in reports.first_copies(self.snapshot, self.ledger):
                raise Violation(5, "ready during a first copy", mirror)

    def _look(self):
        self.snapshot = self.stage.look()
        self.left_behind.note_restores(self.snapshot, self.ledger)
        self.ledger.update(self.snapshot)
        self.left_behind.note_failovers(self.snapshot, self.ledger)


def perform_written(stage, scene, lines):
    """Play lines in a scene. Each command must be accepted, unless its line ends with `# refused`."""
    play = Play(stage, scene)
    try:
        for line in lines:
            for step in lines_of(line):
                assert play.do(step) != line.endswith("# refused"), f"the outcome of `{step}`"
        play.perform([])
    except AssertionError as error:
        error.add_note("\n".join(play.transcript))
        raise
