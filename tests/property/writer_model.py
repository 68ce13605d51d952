"""Writers that copy a source to the log of `broker_model` with the real core. What happens when is up to the test."""

from collections import deque
from collections.abc import Iterator
from itertools import islice, repeat

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.copy_plan import Copy, Filler, Gap, PlanStep, Recode
from clusterlink_engine.core.events import AppendError, Fetched, LogState, PartitionStep, Probe, ProbeResult, Producer
from clusterlink_engine.core.gap_filling import MarkerFilling, TransactionFilling
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.core.send_window import MAX_IN_FLIGHT
from tests.property.broker_model import MARKER, PRODUCER_ID, TRANSACTION_PRODUCER_ID, Broker, Request, Response
from tests.property.source_model import Source, kept

_MAX_UNSTEADY = 8
_FILLERS_OF_A_BATCH = 3


class Writer:
    """One process with a core, its connection, and the cursor's part of the work."""

    def __init__(
        self,
        broker: Broker,
        source: Source,
        *,
        generation: int = 1,
        settled: bool = True,
        cuts: Iterator[int] | None = None,
        stores_late: bool = False,
        start_offset: int = 0,
    ) -> None:
        """Begin to copy `source`.

        Args:
            broker: Where to.
            source: Where from.
            generation: Of the writer.
            settled: Whether nothing of an earlier writer can be pending.
            cuts: For each fetch, how many batches that follow each other are merged at most.
            stores_late: Whether `store` is called by the test, and not with each fetch.
            start_offset: Log end when the link started to write.
        """
        self.broker = broker
        self.source = source
        self.cuts = cuts or repeat(1)
        self.generation = generation
        self.start_offset = start_offset
        self.partition = Partition("model-0", PRODUCER_ID, start_offset, settled=settled, memory=broker.memory)
        self.choose_filling()
        self.wanted: Probe | None = self.partition.first_probe
        self.settled = False
        self.first_end: int | None = None
        self.producer: Producer | None = None
        self.producer_read = False
        self.unsteady_readings = 0
        self.queue: deque[PlanStep] = deque()
        self.requests: deque[Request] = deque()
        self.responses: deque[Response] = deque()
        self.stale: deque[Request] = deque()  # of a connection that broke, and still in the broker
        self.stores_late = stores_late
        self.trim_to: int | None = None
        self.warnings: list[str] = []
        self.is_finished = False

    def choose_filling(self) -> None:
        """Fill gaps as the broker allows it now. The transactional ids are known with both methods."""
        self.uses_markers = self.broker.allows_markers
        filling = MarkerFilling if self.uses_markers else TransactionFilling
        self.partition.fill_by(filling([TRANSACTION_PRODUCER_ID]))

    @property
    def in_flight(self) -> int:
        return len(self.requests) + len(self.responses)

    def apply(self, step: PartitionStep | None) -> None:
        if step is not None:
            self._follow_up(step)
            self.queue.extend(step.plan)

    def _follow_up(self, step: PartitionStep) -> None:
        """Do what the core wants beside the writing of its plan."""
        if step.trim_to is not None:
            self.trim_to = step.trim_to
        if step.warning is not None:
            self.warnings.append(step.warning.message)
        if step.failure is not None:
            self.queue.clear()
            self.wanted = None
        elif step.probe is not None:
            self.queue.clear()
            self.wanted = step.probe
            self.settled = False
            self._forget_reading()

    def fetch(self) -> None:
        """Return some batches at the fetch offset from the source."""
        partition, source = self.partition, self.source
        offset = partition.fetch_offset
        if not partition.may_fetch:
            return
        if not source.start <= offset <= source.end:
            self.apply(partition.out_of_range(source.start, source.end))
            return
        diverging = source.diverging(offset, partition.last_fetched_epoch)
        batches = source.read(offset) if diverging is None else []
        response = Fetched(_merged(batches, next(self.cuts)), [], source.start, source.end, source.end, diverging)
        step = partition.fetched(response)
        if step is not None:
            self._follow_up(step)
        waiting = len(self.queue)
        for piece in step.plan if step is not None else ():
            if isinstance(piece, Recode):
                if piece.first < partition.log_end:
                    records = [offset for offset in kept(piece.batch) if offset >= piece.first]
                    self.apply(partition.tail_decoded(records[0] if records else partition.log_end))
                    if partition.log_state is LogState.FAILED:
                        return
                if piece.end > partition.log_end:
                    self.queue.extend(_recoded(piece, max(piece.first, partition.log_end)))
            else:
                self.queue.append(piece)
        for piece in islice(self.queue, waiting, None):
            if isinstance(piece, Copy):
                source.copied(piece.batch)
        if not self.stores_late:
            self.store()

    def store(self) -> None:
        """Store in the state topic what the next owner must know, and the warnings."""
        if self.partition.unstored:
            self.broker.memory = self.partition.memory
            self.broker.warnings += self.warnings
            self.warnings.clear()
            self.apply(self.partition.stored(self.broker.memory))

    def trim(self) -> None:
        """Delete the records that the core wants to delete."""
        if self.trim_to is not None:
            self.source.trimmed(self.trim_to)
            self.broker.log_start = max(self.broker.log_start, self.trim_to)
            self.trim_to = None
            self.apply(self.partition.trimmed(self.broker.log_start))

    def checkpoint(self) -> None:
        """Write the log start to disk on the broker, and notify the process."""
        self.broker.log_start_on_disk = self.broker.log_start
        if self.partition.log_start == self.broker.log_start:
            self.partition.forget_fillers()

    def stop(self) -> None:
        """Fail the mirror over: mirroring ends when no request is in doubt."""
        if not self.partition.is_finishing:
            self.queue.clear()
            self.apply(self.partition.finish())
        if self.partition.may_finish and not self.queue and not self.is_finished:
            self.apply(self.partition.log_end_seen(self.broker.end))
            self.is_finished = self.partition.may_finish

    def send(self) -> None:
        piece = self.queue[0] if self.queue else None
        if isinstance(piece, Filler):
            end = min(piece.end, piece.first + _FILLERS_OF_A_BATCH)
            if self.partition.may_send(end):
                del self.queue[0]
                if end < piece.end:
                    self.queue.appendleft(piece._replace(first=end))
                count = end - piece.first
                batch = BatchHeader(piece.first, end - 1, count, 0, 2, 100, -1, -1, -1)
                epoch, sequence = self.partition.begin_send(batch)
                self.requests.append(Request(piece.first, count, epoch, sequence, is_filler=True))
        elif isinstance(piece, Copy) and self.partition.may_send(piece.batch.last_offset + 1):
            del self.queue[0]
            epoch, sequence = self.partition.begin_send(piece.batch)
            self.requests.append(Request(piece.batch.base_offset, piece.batch.records, epoch, sequence))
            assert self.in_flight <= MAX_IN_FLIGHT
            self.broker.most_in_flight = max(self.broker.most_in_flight, self.in_flight)
        elif isinstance(piece, Gap) and self.partition.may_fill(piece.end):
            del self.queue[0]
            self._fill(piece)

    def _fill(self, gap: Gap) -> None:
        """Send markers for a whole gap, or an empty transaction for its first offset."""
        end = gap.end if self.uses_markers else gap.first + 1
        if end < gap.end:
            self.queue.appendleft(gap._replace(first=end))
        epoch = self.partition.begin_fill(gap._replace(end=end), gap.end)
        producer_id = PRODUCER_ID if self.uses_markers else TRANSACTION_PRODUCER_ID
        self.requests.extend(
            Request(offset, 1, epoch, MARKER, self.generation, producer_id=producer_id)
            for offset in range(gap.first, end)
        )

    def arrive(self) -> None:
        """Let the broker process the oldest request."""
        if self.requests:
            request = self.requests.popleft()
            response = self.broker.produce(request)
            if request.sequence == MARKER:
                self._marked(*response)
            else:
                self.responses.append(Response(*response))

    def _marked(self, appended: AppendError | None, base: int) -> None:
        """Return one response for the markers of a gap, which is that of the last one."""
        if not self.requests:
            self.responses.append(Response(appended, base, is_marker=True))

    def refuse(self) -> None:
        """Reject the oldest request for a temporary reason."""
        if not self.requests:
            return
        if self.requests.popleft().sequence == MARKER:
            self._marked(AppendError.NOT_NOW, -1)
        else:
            self.responses.append(Response(AppendError.NOT_NOW, -1))

    def doubt(self) -> None:
        """Append the oldest request, but not on enough replicas."""
        if self.requests:
            request = self.requests.popleft()
            refusal, base = self.broker.produce(request)
            if request.sequence == MARKER:
                self._marked(refusal or AppendError.IN_DOUBT, base)
            else:
                self.responses.append(Response(refusal or AppendError.IN_DOUBT, base))

    def response(self) -> None:
        """Deliver the oldest response."""
        if not self.responses:
            return
        response = self.responses.popleft()
        if not response.is_marker:
            self.apply(self.partition.acknowledged(response.appended, response.base, "a refusal"))
        elif response.appended is None:
            self.apply(self.partition.filled(self.broker.end))
        else:
            self.apply(self.partition.lost())

    def cut(self, reaching: int) -> None:
        """Break the connection: responses are lost, and only the first requests reach the broker, later."""
        self.stale.extend(list(self.requests)[:reaching])
        self.requests.clear()
        self.responses.clear()
        self.apply(self.partition.lost())

    def apply_stale(self) -> None:
        if self.stale:
            self.broker.produce(self.stale.popleft())

    def restart(self) -> None:
        """Another process takes over, later than anything of the old one can arrive."""
        while self.stale:
            self.apply_stale()
        self.__init__(  # type: ignore[misc]
            self.broker,
            self.source,
            generation=self.generation + 1,
            cuts=self.cuts,
            stores_late=self.stores_late,
            start_offset=self.start_offset,
        )

    def succeed(self) -> "Writer":
        """Another process takes over; what this one has sent is on its way, and may arrive up to the other's grace."""
        successor = Writer(
            self.broker,
            self.source,
            generation=self.generation + 1,
            settled=False,
            cuts=self.cuts,
            stores_late=self.stores_late,
            start_offset=self.start_offset,
        )
        successor.stale = deque([*self.stale, *self.requests])
        self.requests.clear()
        self.responses.clear()
        return successor

    def probe(self) -> None:
        """One step of a reading: log end, then producer, then the rest."""
        if self.wanted is None or not self.partition.may_probe:
            return
        if self.wanted.settle and not self.settled:
            while self.stale:
                self.apply_stale()  # a grace is longer than any of ours can be pending
            self.settled = True
            self._forget_reading()
        elif self.first_end is None:
            self.first_end = self.broker.end
        elif not self.producer_read:
            self.producer, self.producer_read = self.broker.producer, True
        else:
            self._finish_reading(self.first_end, self.broker.end)

    def _finish_reading(self, first: int, end: int) -> None:
        producer = self.producer
        if first != end:
            self.unsteady_readings += 1
            may_retry = self.unsteady_readings < _MAX_UNSTEADY
            self._forget_reading()
            self.apply(self.partition.unsteady(first, end, producer, may_retry=may_retry))
            return
        last = self.broker.last_batch() if self.partition.needs_last_batch(producer, end) else None
        self._forget_reading()
        result = ProbeResult(end, self.broker.watermark, self.broker.log_start, producer, last, self.settled)
        if (markers_from := self.partition.markers_from(result)) is not None:
            result = result._replace(marker_ids=self.broker.marker_ids(markers_from))
        if (lowest := self.partition.run_from(result)) is not None:
            ends = [entry.base + entry.size for entry in self.broker.entries if entry.sequence != MARKER]
            result = result._replace(run_start=max([lowest, *ends]))
        step = self.partition.probed(result)
        if self.partition.log_state is LogState.COPYING:
            self.wanted, self.settled, self.unsteady_readings = None, False, 0
        self.apply(step)

    def _forget_reading(self) -> None:
        self.first_end = None
        self.producer_read = False

    def watch(self) -> None:
        """Read both ends of the log."""
        self.apply(self.partition.log_start_seen(self.broker.log_start))
        if self.partition.is_idle:
            self.apply(self.partition.log_end_seen(self.broker.end))

    def work(self) -> None:
        """Everything once, without faults."""
        self.broker.watermark = self.broker.end
        steps = (self.apply_stale, self.probe, self.fetch, self.store, self.trim, self.send, self.arrive, self.response)
        for step in steps:
            step()

    @property
    def is_done(self) -> bool:
        copied = self.partition.log_end == self.source.end
        return self.partition.log_state is LogState.FAILED or (self.partition.is_idle and copied)


def _merged(batches: list[BatchHeader], most: int) -> list[BatchHeader]:
    """Merge whole batches without a jump between them, as the wire does with the bytes of tiny ones."""
    merged: list[BatchHeader] = []
    count = 0
    for batch in batches:
        last = merged[-1] if merged else None
        if last is not None and count < most and _may_join(last, batch):
            records = batch.last_offset - last.base_offset + 1
            merged[-1] = last._replace(last_offset=batch.last_offset, records=records)
            count += 1
        else:
            merged.append(batch)
            count = 1
    return merged


def _may_join(before: BatchHeader, after: BatchHeader) -> bool:
    are_whole = all(
        not batch.attributes and batch.records == batch.last_offset - batch.base_offset + 1 for batch in (before, after)
    )
    return are_whole and after.base_offset == before.last_offset + 1 and after.leader_epoch == before.leader_epoch


def _recoded(piece: Recode, position: int) -> list[PlanStep]:
    """Encode a batch again of which every second record is left: runs of one record, and gaps between them."""
    pieces: list[PlanStep] = []
    for offset in kept(piece.batch):
        if offset < position:
            continue
        if offset > position:
            pieces.append(Gap(position, offset))
        pieces.append(Copy(piece.batch._replace(base_offset=offset, last_offset=offset, records=1)))
        position = offset + 1
    if position < piece.end:
        pieces.append(Gap(position, piece.end))
    return pieces
