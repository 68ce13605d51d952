"""Play stories of one mirrored partition: events in, actions and state out, as text that a reviewer can read.

A story is a text file. A line that begins with `> ` is an event; the indented lines after it are what came of it. Everything
else is for the reader and kept as it is. The first event is `> partition`, with `producer_id`, `start_offset`, `first_offset`,
`bulk_until`, `fillers` (a producer id: gaps are filled by its transactions) and the word `unsettled` at will. What an earlier
owner stored is `epochs=EPOCH/FIRST,...`, `filled=A..B` (where fillers are, or were to come) and `trimmed_to`.

Events and their words, of which those with a default can be left out:

    probed end=N [watermark=end] [log_start=0] [producer=EPOCH/LAST_SEQUENCE] [settled]
        [last=A..B/PRODUCER_ID/SEQUENCE[/EPOCH]] [control]                        of the last batch
        [markers=PRODUCER_ID,...]                                                 from `markers_from` on; `none` is a record
        [for_good]                                                                what was refused is allowed by the settings
    fetched A..B [records=N] [control] [transactional] [append_time] [magic=2]     a batch of the source arrives,
        [producer=ID] [epoch=LEADER_EPOCH] [aborted=ID/FIRST]                     in a response with an aborted transaction
    send                                                                          the oldest piece that waits is sent, a batch
    fill                                                                          it is filled, a gap
    filled END                                                                    the fill got a response; the log ends there
    responded [base=where it belongs]                                              the oldest in flight is appended
    refused no|refused|in_doubt|stale                                             the oldest in flight is not
    lost                                                                          the connection broke
    log_end N                                                                     a look at an idle log
    unsteady N..N [producer=EPOCH/LAST_SEQUENCE] [may_retry]
    source log_start=N high_watermark=N [last_stable=high_watermark]
    diverged EPOCH END
    stored                                                                        what the next owner must know
    log_start N                                                                   a look at where the mirror's log starts
    decoded N                                                                     first record of the batch at the mirror's end
    finish                                                                        nothing more is mirrored
    out_of_range log_start=N log_end=N
    trimmed N|failed
    condemn ERROR text
"""

from collections import deque
from collections.abc import Callable, Sequence

from clusterlink_engine.core.batch_header import (
    CONTROL_BIT,
    TIMESTAMP_TYPE_BIT,
    TRANSACTIONAL_BIT,
    BatchHeader,
    FailureReason,
)
from clusterlink_engine.core.copy_plan import Copy, Filler, Gap, PlanStep, Recode, Tombstones
from clusterlink_engine.core.events import NO_MARKER, AppendError, Fetched, PartitionStep, ProbeResult, Producer
from clusterlink_engine.core.gap_filling import TransactionFilling
from clusterlink_engine.core.memory import Memory
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.model.states import MirrorError

_BITS = {"control": CONTROL_BIT, "transactional": TRANSACTIONAL_BIT, "append_time": TIMESTAMP_TYPE_BIT}
_APPENDED = {
    "no": AppendError.NOT_NOW,
    "refused": AppendError.REFUSED,
    "in_doubt": AppendError.IN_DOUBT,
    "stale": AppendError.STALE_EPOCH,
}
_OURS = 7


class Words:
    """The words of an event: bare ones in their order, and those with a value."""

    def __init__(self, words: list[str]) -> None:
        self.bare = [word for word in words if "=" not in word]
        self.values = dict(word.split("=", 1) for word in words if "=" in word)

    def number(self, name: str, default: int | None = None) -> int:
        if default is None or name in self.values:
            return int(self.values[name])
        return default


def _span(text: str) -> tuple[int, int]:
    first, _, last = text.partition("..")
    return int(first), int(last)


def _producer(words: Words) -> Producer | None:
    text = words.values.get("producer")
    if text is None:
        return None
    epoch, _, sequence = text.partition("/")
    return Producer(int(epoch), int(sequence))


def _memory(words: Words) -> Memory:
    pairs = [entry.split("/") for entry in words.values.get("epochs", "").split(",") if entry]
    return Memory(
        source_epochs=tuple((int(epoch), int(start)) for epoch, start in pairs),
        fillers=_span(words.values["filled"]) if "filled" in words.values else (0, 0),
        trimmed_to=words.number("trimmed_to", 0),
    )


def _last_batch(words: Words) -> BatchHeader | None:
    text = words.values.get("last")
    if text is None:
        return None
    span, producer_id, sequence, *epoch = text.split("/")
    first, last = _span(span)
    attributes = CONTROL_BIT if "control" in words.bare else 0
    return BatchHeader(
        first, last, last - first + 1, attributes, 2, 100, int(producer_id), int(*epoch or "0"), int(sequence)
    )


def told(step: PartitionStep | None) -> str:
    """Put a step into words."""
    if step is None:
        return "nothing to do"
    words = [_piece_told(piece) for piece in step.plan]
    if step.lost:
        words[0] += f", {step.lost} offsets are lost"
    if step.trim_to is not None:
        words.append(f"trim to {step.trim_to}")
    if step.warning is not None:
        warning, message = step.warning
        words.append(f"warn {warning}: {message}" if message else f"warn of no {warning} any more")
    if step.probe is not None:
        settle, later = step.probe
        words.append("probe" + (", settle first" if settle else "") + (", later" if later else ""))
    if step.failure is not None:
        words.append(f"fail {step.failure.error}: {step.failure.message}")
    return "; ".join(words) or "store first"


def _piece_told(piece: PlanStep) -> str:
    match piece:
        case Copy(batch):
            return f"copy {batch.base_offset}..{batch.last_offset}"
        case Recode(batch, first):
            return f"encode {batch.base_offset}..{batch.last_offset} again, from {first}"
        case Gap(first, end):
            return f"gap {first}..{end - 1}"
        case Filler(first, end):
            return f"fillers for {first}..{end - 1}"
        case Tombstones(first, keys):
            return f"tombstones for {first}..{first + len(keys) - 1}"


class Teller:
    """A partition, and the caller that its core needs: it keeps the batches that wait, and forgets them on a probe."""

    def __init__(self, words: Words) -> None:
        self.partition = Partition(
            "orders-0",
            words.number("producer_id", _OURS),
            words.number("start_offset", 0),
            first_offset=words.number("first_offset", 0),
            settled="unsettled" not in words.bare,
            memory=_memory(words),
        )
        self.partition.gaps.bulk_until = words.number("bulk_until", 0)
        if "fillers" in words.values:
            self.partition.fill_by(TransactionFilling([words.number("fillers")]))
        self._ends: tuple[int, int, int] | None = None
        self._waiting: deque[PlanStep] = deque()
        self._sent: deque[BatchHeader] = deque()
        self._events: dict[str, Callable[[Words], str]] = {
            "probed": self._probed,
            "fetched": self._fetched,
            "send": self._send,
            "fill": self._fill,
            "filled": lambda words: self._apply(self.partition.filled(int(words.bare[0]))),
            "diverged": lambda words: self._apply(
                self.partition.fetched(self._response()._replace(diverging=(int(words.bare[0]), int(words.bare[1]))))
            ),
            "stored": self._stored,
            "log_start": lambda words: self._apply(self.partition.log_start_seen(int(words.bare[0]))),
            "decoded": lambda words: self._apply(self.partition.tail_decoded(int(words.bare[0]))),
            "finish": self._finish,
            "responded": self._responded,
            "refused": self._refused,
            "lost": self._lost,
            "log_end": lambda words: self._apply(self.partition.log_end_seen(int(words.bare[0]))),
            "unsteady": self._unsteady,
            "source": self._source,
            "out_of_range": lambda words: self._apply(
                self.partition.out_of_range(words.number("log_start"), words.number("log_end"))
            ),
            "trimmed": self._trimmed,
            "condemn": lambda words: self._apply(
                self.partition.condemn(FailureReason(MirrorError(words.bare[0]), " ".join(words.bare[1:])))
            ),
        }

    def tell(self, event: str, words: Words) -> list[str]:
        """Let an event happen, and return what came of it."""
        times = self.partition.times_gone_back
        outcome = [self._events[event](words), repr(self.partition)]
        return [*outcome, "the mirror went back"] if self.partition.times_gone_back > times else outcome

    def _apply(self, step: PartitionStep | None) -> str:
        if step is not None:
            if step.probe is not None or step.failure is not None:
                self._waiting.clear()
            self._waiting.extend(step.plan)
        return told(step)

    def _response(self, *batches: BatchHeader, aborted: Sequence[tuple[int, int]] = ()) -> Fetched:
        """Return a response whose ends are the last ones that the story told, or those that change nothing."""
        end = batches[-1].last_offset + 1 if batches else self.partition.fetch_offset
        ends = self._ends or (max(self.partition.log_start, 0), end, end)
        return Fetched(batches, aborted, *ends)

    def _source(self, words: Words) -> str:
        end = words.number("high_watermark")
        self._ends = words.number("log_start"), end, words.number("last_stable", end)
        return self._apply(self.partition.fetched(self._response()))

    def _probed(self, words: Words) -> str:
        end = words.number("end")
        result = ProbeResult(
            log_end=end,
            high_watermark=words.number("watermark", end),
            log_start=words.number("log_start", 0),
            producer=_producer(words),
            last_batch=_last_batch(words),
            settled="settled" in words.bare,
            refused_for_good="for_good" in words.bare,
        )
        if "markers" in words.values and self.partition.markers_from(result) is not None:
            ids = [NO_MARKER if word == "none" else int(word) for word in words.values["markers"].split(",")]
            result = result._replace(marker_ids=frozenset(ids))
        return self._apply(self.partition.probed(result))

    def _fetched(self, words: Words) -> str:
        first, last = _span(words.bare[0])
        attributes = sum(bit for name, bit in _BITS.items() if name in words.bare)
        records = words.number("records", last - first + 1)
        producer, epoch = words.number("producer", 4711), words.number("epoch", -1)
        batch = BatchHeader(first, last, records, attributes, words.number("magic", 2), 100, producer, 3, 99, epoch)
        aborted = []
        if "aborted" in words.values:
            producer_id, _, start = words.values["aborted"].partition("/")
            aborted = [(int(producer_id), int(start))]
        step = self.partition.fetched(self._response(batch, aborted=aborted))
        outcome = self._apply(step)
        if step is None or (step.failure is not None and not step.plan):
            return "nothing of it" + (f", {outcome}" if step is not None else "")
        return outcome

    def _send(self, _: Words) -> str:
        piece = self._waiting[0] if self._waiting else None
        if not isinstance(piece, Copy) or not self.partition.may_send(piece.batch.last_offset + 1):
            return "nothing may be sent"
        del self._waiting[0]
        batch = piece.batch
        epoch, sequence = self.partition.begin_send(batch)
        self._sent.append(batch)
        return f"sent {batch.base_offset}..{batch.last_offset} in epoch {epoch} with sequence {sequence}"

    def _fill(self, _: Words) -> str:
        piece = self._waiting[0] if self._waiting else None
        if not isinstance(piece, Gap) or not self.partition.may_fill(piece.end):
            return "nothing may be filled"
        del self._waiting[0]
        return f"filled {piece.first}..{piece.end - 1} in epoch {self.partition.begin_fill(piece)}"

    def _stored(self, _: Words) -> str:
        memory = self.partition.memory
        action = self.partition.stored(memory)
        fillers = f", fillers {memory.fillers[0]}..{memory.fillers[1] - 1}" if memory.fillers[1] else ""
        return f"source epochs {list(memory.source_epochs)}{fillers}" + (f"; {self._apply(action)}" if action else "")

    def _finish(self, _: Words) -> str:
        if not self.partition.is_finishing:
            self._waiting.clear()
            action = self.partition.finish()
            if action is not None:
                return self._apply(action)
        return "mirroring ends" if self.partition.may_finish else "not yet"

    def _responded(self, words: Words) -> str:
        batch = self._sent.popleft()
        return self._apply(self.partition.acknowledged(None, words.number("base", batch.base_offset), ""))

    def _refused(self, words: Words) -> str:
        self._sent.popleft()
        return self._apply(self.partition.acknowledged(_APPENDED[words.bare[0]], -1, "THE_CODE, what the broker says"))

    def _lost(self, _: Words) -> str:
        self._sent.clear()
        return self._apply(self.partition.lost())

    def _unsteady(self, words: Words) -> str:
        first, last = _span(words.bare[0])
        return self._apply(self.partition.unsteady(first, last, _producer(words), may_retry="may_retry" in words.bare))

    def _trimmed(self, words: Words) -> str:
        return self._apply(self.partition.trimmed(None if words.bare[0] == "failed" else int(words.bare[0])))


def play(text: str) -> str:
    """Return the text of a story with the current outcomes of the core."""
    lines: list[str] = []
    teller: Teller | None = None
    after_event = False
    for line in text.splitlines():
        if line.startswith("> "):
            event, *rest = line[2:].split()
            if event == "partition":
                teller = Teller(Words(rest))
                outcome = [repr(teller.partition)]
            else:
                assert teller is not None, "the first event must be `> partition`"
                outcome = teller.tell(event, Words(rest))
            lines += [line, *(f"    {entry}" for entry in outcome)]
            after_event = True
        elif not (after_event and line.startswith("    ")):
            lines.append(line)
            after_event = False
    return "\n".join(lines) + "\n"
