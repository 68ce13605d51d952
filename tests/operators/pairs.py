"""Count which pairs of an option and a move were played, and which flags of each command."""

from tests.operators import repertoire
from tests.operators.repertoire import OPTIONS, TERRAFORM

_OF_MIRRORS = ("topic", "mirror")
_NEEDS_A_MIRROR = ("untimed records", "reversed", "source is re-created")


def is_possible(option, move):
    """Return whether an option can be true when a move is made."""
    if move == "link create":
        return OPTIONS[option].level == "link"
    if move == "mirror adopt":  # It has no options for the mirror topic, and no direction.
        return OPTIONS[option].level != "mirror" and option not in ("reversed", "source is re-created")
    if move == "mirror create":
        has_direction = "--direction" in repertoire.commands()[move]
        return option not in ("automatic mirror topic", "source is re-created") and (
            option != "reversed" or has_direction
        )
    return True


def holding(snapshot, mirrors):
    """Return the options that are true in a snapshot, for the link or for one of some mirror topics."""
    if snapshot.link is None:
        return set()
    return {
        name
        for name, option in OPTIONS.items()
        for mirror in (mirrors if option.level in _OF_MIRRORS or name in _NEEDS_A_MIRROR else [None])
        if option.holds(snapshot, mirror)
    }


class Pairs:
    """Pairs of several plays. A pair is played if the move was accepted while the option was true."""

    def __init__(self):
        self.possible = {
            (option, move) for move in repertoire.moves() for option in OPTIONS if is_possible(option, move)
        }
        self.possible |= {
            (f"its flag {flag}", command)
            for command, flags in repertoire.commands().items()
            for flag in flags.keys() - repertoire.FLAGS_LEFT_OUT.keys()
        }
        self.missing = set(self.possible)
        self.steps = 0

    def count(self, play):
        """Count the last step of a play."""
        self.steps += 1
        command, line = play.command, play.steps[-1]
        if line == TERRAFORM and play.stage.terraform is not None:
            # A plan that fails and changes nothing is a correct outcome.
            self.missing -= {(option, line) for option in holding(play.before, play.before.mirrors.values())}
        if command is None:
            return
        words = line.split()
        move = max((move for move in repertoire.moves() if self._is_move(move, command, words)), key=len)
        if move.endswith(("create", "adopt")) and command.is_accepted and move != "route create":
            snapshot = play.snapshot
            mirrors = [mirror for name, mirror in snapshot.mirrors.items() if name not in play.before.mirrors]
        else:
            snapshot = play.before
            mirrors = command.named if move.startswith("mirror") else snapshot.mirrors.values()
        options = {option for option in holding(snapshot, mirrors) if OPTIONS[option].is_obstacle}
        if command.has_effect:
            options |= holding(snapshot, command.accepted or mirrors)
            self.missing -= {(f"its flag {word}", command.name) for word in words}
        self.missing -= {(option, move) for option in options}

    @staticmethod
    def _is_move(move, command, words):
        name, _, flag = move.partition(" --")
        return name == command.name and (not flag or f"--{flag}" in words)

    def report(self):
        """Return for each move how many of its pairs were played, and which were not."""
        played = len(self.possible) - len(self.missing)
        lines = [f"{self.steps} steps have played {played} of {len(self.possible)} pairs."]
        for move in repertoire.moves():
            options = {option for option, other in self.possible if other == move}
            missing = sorted(option for option in options if (option, move) in self.missing)
            names = f"; not with {', '.join(missing)}" if missing else ""
            lines.append(f"  {move}: {len(options) - len(missing)} of {len(options)}{names}")
        return "\n".join(lines)
