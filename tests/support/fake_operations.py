"""OperationService of the engine in memory. The real engine's rules judge the progress, and each call is one look."""

# mypy: ignore-errors

from dataclasses import dataclass
from types import SimpleNamespace

import grpc

from clusterlink_engine.api import convert_operations as convert
from clusterlink_engine.api.lag_messages import missing_records_of
from clusterlink_engine.api.requests import planned_operation_of, request_for
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import Side
from clusterlink_engine.model.admission import selected
from clusterlink_engine.model.common_end import Common
from clusterlink_engine.model.continuation import Continuation, LogPair, Truncation
from clusterlink_engine.model.link_scope import LinkScope, names_of
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.model.record_sets import RecordCount
from clusterlink_engine.operations.decisions import progress, restore_preview
from clusterlink_engine.operations.decisions.failover import live
from clusterlink_engine.operations.facts import ComparedTopic, LastCopyFacts, RestoreFacts
from clusterlink_engine.operations.plan import OperationPlan, OperationState, TopicResult
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb
from tests.support.fake_advice import described, stored
from tests.support.fake_links import RefusedError
from tests.support.stored import mirror_topic

_RESTORE = Verb.RESTORE


@dataclass
class _Run:
    operation: Operation
    tracker: progress.Tracker


def _truncations(cuts):
    return [
        Truncation(cut.partition, cut.offset_truncated_to, cut.messages_truncated, cut.before_log_start) for cut in cuts
    ]


class FakeOperations:
    """Operations for mirror topics, and the failover of a link without routes."""

    def __init__(self, engine: object) -> None:
        self._engine = engine
        self.runs = {}
        self.set_aside_obstacle = ""

    def start(self, request):
        wanted = planned_operation_of(request)
        names = self.names(wanted)
        if wanted.kind is Verb.LINK_FAILOVER:
            wanted = wanted.step(Verb.FAILOVER, names)
        response, results = self._validate(wanted, names)
        if request.validate_only:
            changing = [name for name, one in results.items() if one.is_unfinished or not (one.reason or one.note)]
            topics = frozenset(checksum(name, progress.target_of(wanted, self._facts(name))) for name in changing)
            plan = OperationPlan(total=len(results), confirmation=Confirmation(at=1, topics=topics))
            if wanted.kind is _RESTORE:
                plan = self._describe_restore(wanted, changing, plan)
            message = convert.preview(wanted, plan)
            del response.results[:]
            message.changes.CopyFrom(response)
            message.changes.results.extend(convert.result(*entry, self._message) for entry in results.items())
            if wanted.kind is _RESTORE and self._engine.estimate.text:
                message.copy_estimate.CopyFrom(self._engine.estimate)
            return message
        operation = wanted.model_copy(update={"name": f"operation-{len(self._engine.calls)}"})
        targets = progress.confirmed(operation, wanted.names or sorted(self._engine.topics))
        tracker = progress.Tracker(operation, targets, results, has_started=request.resume)
        self.runs[operation.name] = run = _Run(operation, tracker)
        return self._look(run)

    def watch(self, request):
        run = self._run(request.id)
        for name in run.tracker.unfinished():
            if name in self._engine.topics:
                self._engine._step(self._engine.topics[name])
        return self._look(run)

    def get(self, request):
        run = self._run(request.id)
        return self._described(run, run.tracker.plan())

    def cancel(self, request):
        return self._described(self.runs.pop(request.id), OperationPlan(OperationState.CANCELLED))

    def _run(self, name):
        if name not in self.runs:
            raise RefusedError(grpc.StatusCode.NOT_FOUND, "OPERATION_NOT_FOUND", f"There is no operation {name}.")
        return self.runs[name]

    def _describe_restore(self, wanted, names, plan):
        """Describe the restore of topics whose former sources have the engine's truncations as tails."""
        logs = {
            cut.partition: LogPair(
                start=0,
                end=cut.offset + cut.size,
                source_start=0,
                source_end=cut.offset,
                expected=cut.offset,
                common=Common(cut.offset, 0, differs=False),
            )
            for cut in _truncations(self._engine.truncations)
        }
        topics = [ComparedTopic(mirror_topic(name=name), Side.REMOTE, Continuation(logs)) for name in names]
        tail = Continuation(logs).tail
        lost, nothing = (dict.fromkeys(names, count) for count in (RecordCount(tail, 100 * tail), RecordCount()))
        deleted, kept = (lost, nothing) if wanted.needs_equal_logs or wanted.trims else (nothing, lost)
        last_copies = LastCopyFacts(now_ms(), deleted, kept, self.set_aside_obstacle)
        return restore_preview.described(plan, wanted, RestoreFacts(topics, last_copies))

    def names(self, wanted) -> list[str]:
        if wanted.link:
            self._engine._link(wanted.link)
        if wanted.names:
            return list(dict.fromkeys(wanted.names))
        mirrors = [stored(topic) for _, topic in sorted(self._engine.topics.items()) if topic.link == wanted.link]
        if wanted.kind is Verb.LINK_FAILOVER:
            return names_of(live(wanted, LinkScope(None, mirrors)))
        return names_of(selected(wanted, mirrors, set(filter(self._has_failed, names_of(mirrors)))))

    def _has_failed(self, name):
        return self._engine.topics[name].state == v1.MIRROR_TOPIC_STATE_FAILED

    def _validate(self, wanted, names):
        due = [name for name in names if not ((facts := self._facts(name)) and progress.awaits_copy(wanted, facts))]
        response = (
            self._send(wanted, due, wanted.direction, validate_only=True)
            if due or not names
            else v1.ChangeMirrorTopicsResponse()
        )
        found = {one.name: progress.foreseen(wanted, self._facts(one.name), _result(one)) for one in response.results}
        return response, {name: found.get(name, TopicResult()) for name in names}

    def _send(self, wanted, names, direction, *, validate_only=False):
        request = request_for(wanted.step(wanted.kind, names, direction=direction))
        request.all = False
        request.validate_only = validate_only
        return self._engine._change_mirror_topics(request)

    def _look(self, run):
        operation, tracker = run.operation, run.tracker
        names = tracker.look({name: self._facts(name) for name in tracker.unfinished() if name in self._engine.topics})
        ways = {name: tracker.targets[name] if operation.kind.is_reverse else None for name in names}
        for way in dict.fromkeys(ways.values()):
            for one in self._send(operation, [name for name in names if ways[name] is way], way).results:
                tracker.started(one.name, _result(one))
        if names:
            tracker.look({name: self._facts(name) for name in tracker.unfinished()})
        return self._described(run, tracker.plan())

    def _described(self, run, plan):
        message = convert.summary(SimpleNamespace(operation=run.operation, plan=plan, warnings={}, can_cancel=False))
        message.changes.results.extend(convert.result(*entry, self._message) for entry in plan.results.items())
        topics = [one.mirror_topic for one in message.changes.results]
        if lost := [topic.missing_at_failover for topic in topics if topic.HasField("missing_at_failover")]:
            message.changes.lag_text = missing_records_of(lost)
        return message

    def _facts(self, name):
        return described(self._engine.topics[name]) if name in self._engine.topics else None

    def _message(self, name):
        return self._engine.shown_topic(name) if name in self._engine.topics else None


def _result(found):
    cuts = _truncations(found.truncations)
    return TopicResult(found.reason, found.message, found.mirror_topic.note, cuts)
