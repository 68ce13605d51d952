"""Prepare an existing topic, so that copying continues at its end: the step of the phase CONTINUING."""

import logging
from collections.abc import Collection, Mapping
from functools import partial
from time import monotonic

from clusterlink_engine.admin.destruction import OwnerChose, require_copies
from clusterlink_engine.base.aio import both, now_ms
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.last_copies import LastCopies, progress_of
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, Continuations
from clusterlink_engine.lifecycle.steps.group_restore import GroupRestore
from clusterlink_engine.lifecycle.steps.producer_blocks import leaders_have
from clusterlink_engine.lifecycle.steps.skipped_offsets import advance_ends
from clusterlink_engine.lifecycle.steps.storing import store_step
from clusterlink_engine.model import transitions
from clusterlink_engine.model.failovers import MAX_SKIP_OFFSETS
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.record_sets import Cause
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.topic_settings import kept_retention, mirror_settings, retention_of
from clusterlink_engine.model.transition_table import Unchanged
from clusterlink_engine.model.treatment import Treatment
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)

_FILL_SECONDS = 30.0

# With other values, a broker would change the records that it appends.
_DECISIVE = ("compression.type", "message.timestamp.type")


class Continuing:
    """Step of mirror topics in the phase CONTINUING. Each part of it can be repeated."""

    def __init__(
        self, context: LeaderContext, groups: GroupRestore, continuations: Continuations, last_copies: LastCopies
    ) -> None:
        self._context, self._groups = context, groups
        self._continuations, self._last_copies = continuations, last_copies
        self._state, self._local_worker, self._processes = context
        self._fill_until: dict[str, float] = {}

    async def prepare(self, mirror: MirrorTopic) -> str | None:
        """Set aside what the topic is to lose, give it the settings of a mirror topic, and start mirroring.

        The offsets of its groups are lowered, too.

        Raises:
            KafkaError: A cluster does not respond, or rejects a request.
        """
        if mirror.producer_block:  # Its settings would be taken for those of the source.
            return "the producers of the source are being released"
        await self._processes.wait_until_stopped(mirror.name)
        if waits_for := await self._secure_start(mirror):
            return waits_for
        await self._last_copies.try_to_secure_ranges(self._state.mirror(mirror.name))
        await self._fill_source(mirror)
        await self._groups.commit(mirror)
        flow, include = self._local_worker.flow(mirror), self._state.links[mirror.link].topic_config_sync.include
        source, settings = await settings_to_continue(flow, mirror, include)
        # The topic config sync reports what the cluster rejects.
        refused = await flow.destination.admin.alter_what_is_allowed(mirror.name, settings, OwnerChose(mirror, source))
        wanted = {name: settings[name] for name in _DECISIVE if name in settings and name not in refused}
        if not await leaders_have(flow.destination, mirror.name, wanted):
            return "the brokers are applying the settings of the mirror"
        prepared = partial(transitions.prepared, desired=mirror.desired_from(source, include))
        saved = [key_of("offsets", mirror.name)] if mirror.name in self._state.offsets else []
        if await store_step(self._state, mirror, prepared, others=dict.fromkeys(saved)):
            log.info("mirror topic %s continues at the end of its topic", mirror.name)
        return None

    async def _secure_start(self, mirror: MirrorTopic) -> str | None:
        """Set aside the last copies that a trim deletes, and those that the source has deleted before the mirror follows it."""
        flow = self._local_worker.flow(mirror)
        topic, source = await both(
            flow.destination.topics.find(mirror.name), flow.source.topics.find(mirror.source_topic)
        )
        if not (topic and source) or (topic.topic_id, source.topic_id) != (mirror.topic_id, mirror.source_topic_id):
            return None  # Its partitions fail before they delete anything.
        own = ClusterTopic(flow.destination, topic)
        found = await self._continuations.at_start(mirror, own, ClusterTopic(flow.source, source))
        trimmed = {index: some[-1].end for index, some in mirror.diverged.items() if index not in mirror.visible_ranges}
        is_trim = any(found.logs[index].start < end for index, end in trimmed.items())
        starts, given_up = found.new_starts(trimmed), mirror.replacement.given_up
        try:
            cause = Cause.TRIM if is_trim else Cause.OLDER
            evidence = await self._last_copies.secure(mirror, own, cause, found, starts, given_up)
        except FailedPreconditionError as error:
            if found.begins_to_compact:  # No setting of a mirror keeps these records.
                raise
            settings, _ = await flow.source.admin.settings_and_own(mirror.source_topic)
            retention = kept_retention({**settings, **retention_of(settings)}, settings, has_older_records=True)
            if await store_step(self._state, mirror, partial(transitions.retained, retention=retention)):
                self._last_copies.sets.report_kept(mirror, error)
            return "it keeps its records, because they cannot be set aside"
        if evidence.last_copies:
            return progress_of(evidence)
        require_copies(own.site.cluster, mirror.name, evidence)
        return None

    async def _fill_source(self, mirror: MirrorTopic) -> None:
        """Fill the source of a restore with markers up to the end of a kept tail, so that its next records are copied."""
        ends = mirror.origin.start_offsets if mirror.replacement.fills_source else {}
        short = {index: end for index, end in ends.items() if end > mirror.end_offsets[index]}
        wanted = {index: end for index, end in short.items() if end - mirror.end_offsets[index] <= MAX_SKIP_OFFSETS}
        problem = None
        if wanted:
            former = mirror.model_copy(update={"direction": mirror.direction.reversed})
            until = self._fill_until.setdefault(mirror.name, monotonic() + _FILL_SECONDS)
            problem = await advance_ends(self._context, former, wanted, may_retry=monotonic() < until, until=until)
        self._fill_until.pop(mirror.name, None)
        if problem or wanted != short:
            log.warning(
                "the source of %s was not filled up to its diverged range, so its next records are not copied",
                mirror.name,
            )


def repaired_records(
    state: StateStore, mirror: MirrorTopic, treatment: Treatment, given_up: Spans
) -> dict[str, Stored | None]:
    """Return the changes that let the compared partitions of an ACTIVE mirror topic continue, also with a new source.

    Raises:
        FailedPreconditionError: The mirror topic has changed since the comparison.
    """
    stored = state.mirror(mirror.name)
    if (stored.origin, stored.topic_id) != (mirror.origin, mirror.topic_id):
        text = f'The mirror topic "{mirror.name}" has changed during the repair; repeat the command.'
        raise FailedPreconditionError(text, field="name", reason="MIRROR_TOPIC_NOT_READY")
    source = {"source_topic_id": treatment.logs.source_id or stored.source_topic_id, "source_in_drill": False}
    changed = transitions.repair(
        stored.model_copy(update=source), treatment, now_ms(), state.record_warnings(stored), given_up
    )
    if isinstance(changed, Unchanged):
        return {}
    gone = [key_of("partition", f"{mirror.name}/{index}") for index in treatment.logs.partitions]
    return {**dict.fromkeys(gone), key_of("mirror", mirror.name): changed}


async def settings_to_continue(
    flow: ReplicationFlow, mirror: MirrorTopic, include: Collection[str]
) -> tuple[Mapping[str, str], dict[str, str]]:
    """Return the settings of the source, and those that an existing topic needs as its mirror.

    Raises:
        KafkaError: A cluster does not respond, or rejects a request.
    """
    sources, present = await both(
        flow.source.admin.settings([mirror.source_topic]), flow.destination.admin.settings([mirror.name])
    )
    return sources[mirror.source_topic], mirror_settings(
        sources[mirror.source_topic],
        known=present[mirror.name],
        include=include,
        overrides=mirror.overrides,
        replication_factor=mirror.replication_factor,
        retention=mirror.own_retention,
    )
