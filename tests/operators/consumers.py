"""Invariant 6: a group that moves as the manual says skips no record of production, unless a preview has named it."""

import json
import re

from tests.operators.snapshot import Violation

GROUP = "app-1"

_WARNING = re.compile(rf"{GROUP}.*(skip|miss)|(skip|miss|not continue).*{GROUP}", re.IGNORECASE)


class Consumers:
    """What the group has processed. A record is the same on both clusters, and no two topics share one.

    Attributes:
        sides: Side on which the group has last worked, by the name of the source topic.
    """

    def __init__(self):
        self.sides = {}
        self._processed, self._ended = set(), set()
        self._since_stop = {}  # By the name of the mirror topic. An undo turns this work into that of a drill.
        self._named = set()  # Source topics.

    def previewed(self, command):
        """Note the topics for which the preview of an accepted command has said that the group may skip records."""
        lines = f"{json.dumps(command.preview, indent=0)}\n{command.text}".replace("\\n", "\n").splitlines()
        if any(map(_WARNING.search, lines)):
            concerned = command.named or command.before.mirrors.values()  # A route names no mirror topics.
            self._named.update(mirror.message.source_topic for mirror in concerned)

    def read(self, snapshot, place, committed, count, ended):
        """Process up to `count` records of each partition, and return the offsets to commit.

        Records have `ended` if their owner has deleted them. A mirror may still have them, but the group need not read them.

        Raises:
            Violation: The group starts behind a record of production that it has never processed.
        """
        log, mirror, topic = snapshot.logs[place], snapshot.mirror_at(place), snapshot.source_name(place)
        starts = {index: _start(log, index, committed) for index in log.ends}
        self._ended |= ended
        skipped = {
            record for record in log.records - self._processed - self._ended if record.offset < starts[record.partition]
        }
        if mirror is not None and place == mirror.place:
            skipped = mirror.outside_ranges(skipped)  # The mirror's side of a range is not production.
            if not committed:  # It begins here, so the records before the start of the mirror were never its own.
                older = snapshot.records(mirror.source)
                self._processed |= {record for record in older if record.offset < log.starts.get(record.partition, 0)}
        if skipped and topic not in self._named:
            offsets = ", ".join(f"{record.partition}@{record.offset}" for record in sorted(skipped))
            raise Violation(6, "a group skips records", f"{GROUP} starts at {starts} of {place}, behind {offsets}")
        self._named.discard(topic)
        self.sides[topic] = place.side
        done, ends = set(skipped), {}
        for index, start in starts.items():
            ahead = sorted(record for record in log.records if record.partition == index and record.offset >= start)
            done.update(ahead[:count])
            ends[index] = ahead[count].offset if count < len(ahead) else log.ends[index]
        if mirror is not None and mirror.is_stopped:
            self._since_stop.setdefault(mirror.name, set()).update(done - self._processed)
        self._processed |= done
        return ends

    def resumed(self, mirror, *, was_drill):
        """Note that a stopped mirror topic copies again. After a drill, production still has to process its records."""
        since_stop = self._since_stop.pop(mirror.name, set())
        self._processed -= since_stop if was_drill else set()

    def rewound(self, records):
        """Note that an operator wants these records processed again."""
        self._processed -= records


def _start(log, index, committed):
    """Return where a consumer with `auto.offset.reset=earliest` starts."""
    offset = committed.get(index, -1)
    return offset if log.starts[index] <= offset <= log.ends[index] else log.starts[index]
