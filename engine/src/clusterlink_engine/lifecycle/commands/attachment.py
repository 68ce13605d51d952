"""Plan a new mirror topic whose topic exists: attach a detached one again, or adopt one of unknown origin."""

from collections.abc import Mapping

from clusterlink_engine.base.aio import both
from clusterlink_engine.base.errors import (
    AlreadyExistsError,
    FailedPreconditionError,
    KafkaError,
    SameClusterError,
    Side,
)
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, Continuations
from clusterlink_engine.lifecycle.steps.adoption import SAVE_IT_FIRST, Adoption, not_adopted
from clusterlink_engine.lifecycle.steps.creation import SOURCE_FIELD
from clusterlink_engine.model import transitions
from clusterlink_engine.model.applications import is_purged_by_streams
from clusterlink_engine.model.continuation import Continuation, LogPair
from clusterlink_engine.model.mirrors import DetachedMirror, MirrorTopic
from clusterlink_engine.model.properties import ADOPT, value_of
from clusterlink_engine.model.specs import MirrorTopicSpec
from clusterlink_engine.model.topic_settings import RETENTION, has_policy, is_mirror, kept_retention
from clusterlink_engine.model.treatment import Treatment
from clusterlink_engine.wire.metadata import TopicInfo

NAME_FIELD = "mirror_topic.name"

# While no engine runs, a source deletes records that its mirror keeps. More than a tenth of the source's is not explained so.
_ARCHIVE_FACTOR = 10


class Attachment:
    """Planner of mirror topics that continue an existing topic. It changes nothing."""

    def __init__(self, context: LeaderContext, continuations: Continuations, adoption: Adoption) -> None:
        self._state, self._local_worker = context.state, context.local_worker
        self._continuations, self.adoption = continuations, adoption

    async def plan(
        self, mirror: MirrorTopic, spec: MirrorTopicSpec, present: TopicInfo, source: TopicInfo
    ) -> MirrorTopic:
        """Return the record of a new mirror topic that continues the topic `present`.

        Raises:
            RequestError: It cannot continue. The message contains the reason.
            KafkaError: A cluster does not respond, or rejects a request.
        """
        flow, link = self._local_worker.flow(mirror), self._state.links[mirror.link]
        own, other = ClusterTopic(flow.destination, present), ClusterTopic(flow.source, source)
        if present.topic_id == source.topic_id:
            raise FailedPreconditionError(
                f'The topic "{mirror.name}" cannot mirror itself. The link reaches the local cluster, so give it other '
                "bootstrap servers.",
                field=SOURCE_FIELD,
                reason=SameClusterError.reason,
            )
        detached = self._state.detached.get(mirror.name) if own.site.cluster.side is Side.LOCAL else None
        adopts = spec.adopts or bool(value_of(link.config, ADOPT))
        if detached is None and not adopts:
            raise _exists(mirror, own.site.cluster.side)
        if detached is None:
            return await self._adopt(mirror, own, other)
        has_other_retention = detached.retention_ms not in (0, mirror.retention_ms)
        if has_other_retention and spec.automatic:
            mirror = mirror.changed(retention_ms=detached.retention_ms, inherits_retention=False)
        elif has_other_retention and not spec.retention_ms:
            raise FailedPreconditionError(
                f'The topic "{mirror.name}" had its own retention, and would now delete all records that its source no '
                "longer has. "
                f"Create it with retention_ms {detached.retention_ms}, and change that afterwards if you want to.",
                field="mirror_topic.retention_ms",
                reason="RETENTION_NEEDED",
            )
        try:
            return await self._attach(mirror, detached, own, other)
        except AlreadyExistsError:
            if not adopts:
                raise
        return await self._adopt(mirror, own, other)

    async def _attach(
        self, mirror: MirrorTopic, detached: DetachedMirror, own: ClusterTopic, source: ClusterTopic
    ) -> MirrorTopic:
        link, topic_id = self._state.links[mirror.link], own.topic.topic_id
        if detached.failure:
            raise _changed(mirror, f"it had FAILED before it was detached ({detached.failure})")
        if detached.topic_id != topic_id:
            raise _changed(mirror, "it was deleted and re-created after it was detached")
        if (detached.remote_cluster_id, detached.source_topic_id) != (link.remote.cluster_id, mirror.source_topic_id):
            raise _changed(mirror, "it was a mirror of a different source topic")
        ends = await own.site.topics.log_ends(own.topic)
        if moved := [
            f"{index}: {end} instead of {ends[index]}" for index, end in detached.log_ends.items() if ends[index] != end
        ]:
            raise _changed(
                mirror, "its log ends have changed since it was detached (partition " + "; ".join(moved[:3]) + ")"
            )
        # The stored leader epochs let the partitions notice a source that has changed. Only unknown ends have to be shown.
        known = {index: LogPair.equal_to(end) for index, end in detached.log_ends.items()}
        found = Continuation({}, detached.diverged)
        if detached.unread:
            attached = mirror.model_copy(update={"topic_id": topic_id})
            found = await self._continuations.between(
                attached, own, source, dict.fromkeys(detached.unread), detached.diverged
            )
        # Without a tail, no proof is needed that the logs are equal, because the engine has written all of this one.
        treatment = Treatment.exact(found) if found.tail else Treatment.keeping(found)
        if why := treatment.obstacle:
            raise _changed(mirror, why)
        # Terraform may grant a missing permission in the same run, so an error is left to the topic config sync.
        settings, _ = await source.site.admin.settings_of_each([source.topic.name])
        return transitions.attached(
            mirror,
            found._replace(partitions={**known, **found.partitions}),
            topic_id=topic_id,
            replication_factor=own.topic.replication_factor,
            has_older_records=await _may_lose_records(mirror, own, source, settings.get(source.topic.name, {})),
            progress=[self._state.progress(mirror.name, topic_id, index) for index in range(len(own.topic.partitions))],
            # If the mirror topic is paused, the topic config sync does not store them. After a failover, the default
            # retention would delete old records.
            desired=mirror.desired_from(settings.get(source.topic.name, {}), link.topic_config_sync.include),
        )

    async def _adopt(self, mirror: MirrorTopic, own: ClusterTopic, source: ClusterTopic) -> MirrorTopic:
        """Compare the ends, which refuses most other copies at once. The phase COMPARING reads the rest."""
        found = await self._continuations.between(mirror, own, source, dict.fromkeys(own.topic.partitions), {})
        if why := Treatment.exact(found).obstacle:
            raise not_adopted(mirror.name, why)
        present, explicit = await own.site.admin.settings_and_own(mirror.name)
        other, _ = await source.site.admin.settings_and_own(source.topic.name)
        logs = found.partitions.values()
        older = sum(max(each.source_start - each.start, 0) for each in logs)
        if is_mirror(explicit):
            # The state that said whether it is an archive is lost. A mirror that follows its source has few older records.
            is_archive = _ARCHIVE_FACTOR * older > sum(
                each.source_end - each.source_start for each in logs
            ) and not is_purged_by_streams(source.topic.name, other)
            kept = {name: present[name] for name in RETENTION} if is_archive or present["retention.ms"] != "-1" else {}
        else:
            kept = kept_retention(present, other, has_older_records=older > 0)
        adopting = transitions.adopting(
            mirror,
            found,
            topic_id=own.topic.topic_id,
            replication_factor=own.topic.replication_factor,
            desired=mirror.desired_from(other, self._state.links[mirror.link].topic_config_sync.include),
            kept_retention={} if mirror.retention_ms else kept,
        )
        if refusal := self.adoption.refusal(mirror.name, adopting):
            raise refusal
        return adopting


async def _may_lose_records(
    mirror: MirrorTopic, own: ClusterTopic, source: ClusterTopic, source_settings: Mapping[str, str]
) -> bool:
    """Return whether a topic may have records that its source has deleted or compacted away, and would follow that."""
    try:
        if has_policy(source_settings, "compact"):
            settings, _ = await own.site.admin.settings_and_own(own.topic.name)
            if not has_policy(settings, "compact"):
                return True
        ours, theirs = await both(own.site.topics.log_starts(own.topic), source.site.topics.log_starts(source.topic))
    except KafkaError:
        return True
    return not mirror.own_retention and any(start < theirs.get(index, 0) for index, start in ours.items())


def _exists(mirror: MirrorTopic, side: Side) -> AlreadyExistsError:
    adopt = "If it has the records of its source at the same offsets, adopt it (--adopt, or `adopt` in Terraform)."
    text = (
        f'The local cluster already has a topic "{mirror.name}", which is not a detached mirror topic. {adopt} '
        f"Otherwise give the mirror topic another name. {SAVE_IT_FIRST}"
        if side is Side.LOCAL
        else f'The remote cluster already has a topic "{mirror.name}", so the local topic cannot be mirrored there. {adopt} '
        f"{SAVE_IT_FIRST}"
    )
    return AlreadyExistsError(text, field=NAME_FIELD if mirror.renamed else SOURCE_FIELD, reason="TOPIC_EXISTS")


def _changed(mirror: MirrorTopic, why: str) -> AlreadyExistsError:
    return AlreadyExistsError(
        f'The detached topic "{mirror.name}" cannot become a mirror topic again, because {why}. Adopt it if it has '
        f"the records of its source, or give the mirror topic another name. {SAVE_IT_FIRST}",
        field=SOURCE_FIELD,
        reason="DETACHED_TOPIC_CHANGED",
    )
