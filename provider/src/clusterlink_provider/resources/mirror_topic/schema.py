"""The schema of `clusterlink_mirror_topic`."""

from clusterlink_proto.operations.table import OPERATIONS, Verb
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.schema import Attribute, Schema, computed, optional, required
from clusterlink_provider.resources import state_upgrades, stop_options, validators
from clusterlink_provider.resources.durations import timeouts_attribute
from clusterlink_provider.resources.mirror_topic import retention

STATUSES = ("ACTIVE", "PAUSED", "PROMOTED", "FAILED_OVER", "FAILED")

# Default time limit of a promote, which waits for consumer groups to work off their backlog.
_PROMOTE_TIMEOUT = OPERATIONS[Verb.PROMOTE].timeout


SCHEMA = Schema(
    upgraders=(state_upgrades.mirror_topic_to_1,),
    description="A mirror topic: a copy of a topic on the remote cluster, with the same records at the same offsets.",
    attributes={
        "id": computed("`<link>/<name>`.", cty.STRING, keep_prior=True),
        "link": required(
            "Name of the link. A change replaces the mirror topic.", cty.STRING, validators.legal_name, replace=True
        ),
        "source_topic": required(
            "Name of the topic on the remote cluster, or on the local one with `initial_direction`. A change "
            "replaces the mirror topic.",
            cty.STRING,
            validators.legal_name,
            replace=True,
        ),
        "name": Attribute(
            description="Whole name of the mirror topic on the local cluster. Default: the `topic_prefix` of the link followed "
            "by `source_topic`. Any other name allows no failback of this mirror topic, and no `acl_sync` on its link. A "
            "change replaces the mirror topic.",
            type=cty.STRING,
            optional=True,
            computed=True,
            replace=True,
            keep_prior=True,
            if_empty="Other resources would get this empty name instead of the real one.",
            validators=(validators.legal_name,),
        ),
        "initial_direction": Attribute(
            description="Direction of a new mirror topic: `REMOTE_TO_LOCAL`, or `LOCAL_TO_REMOTE` if the source topic is on "
            "the local cluster and its mirror is created on the remote one. That needs a bidirectional link, and allows no "
            "other `name`. Default `REMOTE_TO_LOCAL`. A change is ignored until the mirror topic is created again, and "
            "`direction` shows the current one.",
            type=cty.STRING,
            optional=True,
            computed=True,
            default="REMOTE_TO_LOCAL",
            create_only=True,
            validators=(validators.one_of("REMOTE_TO_LOCAL", "LOCAL_TO_REMOTE"),),
        ),
        "status": optional(
            "Desired status: `ACTIVE`, `PAUSED`, `PROMOTED` (become a normal topic after all records of the source "
            "have arrived, and the consumer groups there have processed them) or `FAILED_OVER` (become a normal topic "
            "immediately). Terraform cannot undo `PROMOTED` and "
            "`FAILED_OVER`; on a BIDIRECTIONAL link the command line can. The state shows `FAILED` if the mirror topic cannot "
            "continue without help; `FAILED` in the configuration accepts that and changes nothing. Default `ACTIVE`. A change "
            "is made in place.",
            cty.STRING,
            validators.one_of(*STATUSES),
            default="ACTIVE",
        ),
        "promote": Attribute(
            description='Options for `status = "PROMOTED"`. You can set them in advance. A change only updates Terraform\'s '
            "state, unless a promote still waits, or `block_producers` is taken away.",
            optional=True,
            computed=True,
            default=None,
            nested=stop_options.ATTRIBUTES,
        ),
        "replication_factor": Attribute(
            description="Number of replicas of each partition on the local cluster. After the creation, only a partition "
            "reassignment in Kafka can change it. If the configuration has another number, plan and apply show the command for "
            "that, and apply changes everything else and then fails. Default: the default "
            "of the local cluster, but at least that of the source, up to three.",
            type=cty.NUMBER,
            optional=True,
            computed=True,
            keep_prior=True,
            validators=(validators.at_least(1),),
        ),
        "config": optional(
            "Settings of the mirror topic that the link does not copy from the source, with string values. "
            "Default: none. A change is made in place, and a setting that is removed returns to its default.",
            cty.map_of(cty.STRING),
            default=None,
        ),
        "retention_ms": optional(
            "Time in milliseconds for which the mirror keeps records, longer or shorter than its source; `-1` for "
            "no limit. It also applies after a promote or failover. Default: that of the link, or else the mirror deletes "
            "records when its source does. A change is made in place, and can delete old records at once.",
            cty.NUMBER,
            retention.valid,
        ),
        "on_destroy": optional(
            "Effect of destroy on the topic. `KEEP_TOPIC` stops mirroring and keeps the topic with its data, and with "
            "unlimited retention unless it was promoted or failed over; a topic that is still being created or seeded is "
            "deleted, even if the mirror topic is paused or has failed. `DELETE_TOPIC` deletes the topic, but refuses if it "
            "is `PROMOTED` or `FAILED_OVER`, because other clients may have written to it. `DELETE_TOPIC_WITH_DATA` deletes "
            "it even then. If the mirror topic was reversed, this concerns the topic on the remote cluster. Default "
            "`KEEP_TOPIC`. A change only updates Terraform's state.",
            cty.STRING,
            validators.one_of("KEEP_TOPIC", "DELETE_TOPIC", "DELETE_TOPIC_WITH_DATA"),
            default="KEEP_TOPIC",
        ),
        "deletion_protection": optional(
            "Whether the engine refuses to delete the mirror topic or its link. It also holds if the resource is removed from "
            "the configuration. Default `false`. A change is made in place.",
            cty.BOOL,
            default=False,
        ),
        "adopt": optional(
            "Whether a topic that exists already becomes the mirror, for example after the engine's state was lost. The "
            "engine compares all its records with the source first, and changes nothing if one differs. Default "
            "`false`. A change "
            "only updates Terraform's state.",
            cty.BOOL,
        ),
        "on_failed": optional(
            "Behavior of apply if the mirror topic has failed. `REFUSE`: apply fails with the reason and changes "
            "nothing. `REPAIR`: the engine itself continues a partition that has parted from its source, for example after a "
            "stray write, and stores the range in which both differ; nothing is deleted. `REBUILD`: apply deletes the "
            "topic with its data and mirrors it again from the start; the plan warns of "
            "that. It refuses if the source has lost records, because the topic may be their only copy. "
            "`REBUILD_EVEN_IF_ONLY_COPY` rebuilds it then, too. Default `REFUSE`. A change is made in place.",
            cty.STRING,
            validators.one_of("REFUSE", "REPAIR", "REBUILD", "REBUILD_EVEN_IF_ONLY_COPY"),
            default="REFUSE",
        ),
        "timeouts": timeouts_attribute(
            {"update": f", and for a promote `{_PROMOTE_TIMEOUT}` plus `promote.quiet_for`"}
        ),
        "partitions": computed("Number of partitions, the same as in the source topic.", cty.NUMBER, keep_prior=True),
        "source_topic_id": computed("Id of the source topic on the remote cluster.", cty.STRING, keep_prior=True),
        "observed_status": computed(
            "Last known state in the engine: `CREATING`, `SEEDING` (offsets that the source deleted are being "
            "filled; do not read the topic yet), `ACTIVE`, `PAUSED`, `LINK_PAUSED`, `SOURCE_UNAVAILABLE`, `DEGRADED`, "
            "`FAILED`, `LINK_FAILED`, `PENDING_STOPPED` (being promoted or failed over), `STOPPED`, `PENDING_SYNCHRONIZE` or "
            "`PENDING_MIRROR` (being reversed), `PENDING_SETUP_FOR_RESTORE` or `PENDING_RESTORE` (being restored). "
            "`POSTPONED` means that a disaster has kept Terraform from creating the mirror topic. It can "
            "change at any time. It only causes a planned change if the last apply did not see the end of its promote or "
            "failover, so that the next apply waits again.",
            cty.STRING,
        ),
        "direction": computed(
            "Direction of mirroring: `REMOTE_TO_LOCAL`, or `LOCAL_TO_REMOTE` if the mirror topic was created so, "
            "or was reversed with the command line or the API. It never causes a planned change.",
            cty.STRING,
            keep_prior=True,
        ),
        "deleted_on_destroy": computed(
            "Topic that a destroy or a replacement deletes with its data, and its cluster; null if the topic is "
            "kept. A plan with `-replace` shows it, because Terraform shows no warning there. It never causes a planned "
            "change.",
            cty.STRING,
        ),
        "producers_blocked": computed(
            "Whether the engine has blocked the producers of the source topic, for `promote.block_producers` or "
            "during a reverse. It never causes a planned change, so a block that an operator has lifted stays lifted.",
            cty.BOOL,
        ),
        "error": computed("Last known error with its explanation; null if there is none.", cty.STRING),
    },
)
