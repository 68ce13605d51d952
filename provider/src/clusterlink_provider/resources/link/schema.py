"""The schema of `clusterlink_link`."""

from clusterlink_provider.framework import cty
from clusterlink_provider.framework.schema import Attribute, Schema
from clusterlink_provider.resources import state_upgrades, validators
from clusterlink_provider.resources.durations import timeouts_attribute
from clusterlink_provider.resources.link import remote_cluster_schema, sync_schema

SCHEMA = Schema(
    upgraders=(state_upgrades.link_to_1,),
    description="A cluster link: a named connection from a remote Kafka cluster (the source) to the engine's local "
    "cluster (the destination). Mirror topics belong to a link.",
    attributes={
        "id": Attribute(description="Same as `name`.", type=cty.STRING, computed=True, keep_prior=True),
        "name": Attribute(
            description='Name of the link, unique on the engine. It may contain ASCII letters and digits, ".", "_" and "-". A '
            "change replaces the link.",
            type=cty.STRING,
            required=True,
            replace=True,
            validators=(validators.legal_name,),
        ),
        "mode": Attribute(
            description="Role of the local cluster: `DESTINATION` (it holds the mirror topics) or `BIDIRECTIONAL` (it holds "
            "them at first, but each mirror topic can be reversed; not allowed with `topic_prefix`). Default `DESTINATION`. A "
            "change to `BIDIRECTIONAL` is made in place, also after a failover. A change to `DESTINATION` replaces the link.",
            type=cty.STRING,
            optional=True,
            computed=True,
            default="DESTINATION",
            validators=(validators.one_of("DESTINATION", "BIDIRECTIONAL", later=("SOURCE",)),),
        ),
        "remote_cluster": Attribute(
            description="The remote Kafka cluster.",
            required=True,
            nested=remote_cluster_schema.REMOTE_CLUSTER,
        ),
        "topic_prefix": Attribute(
            description="Prefix for the names of the link's mirror topics that have no `name`, unique on the engine. Default: "
            "none, so they have the names of their source topics. A change replaces the link and these mirror topics.",
            type=cty.STRING,
            optional=True,
            computed=True,
            default=None,
            replace=True,
            validators=(validators.legal_name,),
        ),
        "mirror_start_offset": Attribute(
            description="Start of new mirror topics of the link: `earliest` (all records of the source), `latest` (only new "
            "records) or an RFC 3339 time such as `2026-01-31T00:00:00Z` (records from that time on; a partition without any "
            "starts at its end). Default `earliest`. A change replaces the link.",
            type=cty.STRING,
            optional=True,
            computed=True,
            default="earliest",
            replace=True,
            validators=(validators.start_offset,),
        ),
        "paused": Attribute(
            description="Whether mirroring is paused for the whole link. Default false. A change is made in place.",
            type=cty.BOOL,
            optional=True,
            computed=True,
            default=False,
        ),
        "topic_config_sync": Attribute(
            description="Copies topic settings from the source topics to their mirror topics. A change is made in place.",
            optional=True,
            computed=True,
            default={},
            nested=sync_schema.TOPIC_CONFIG_SYNC,
        ),
        "consumer_offset_sync": Attribute(
            description="Copies committed offsets of consumer groups from the source to the local cluster, for mirrored topics "
            "only. A change is made in place.",
            optional=True,
            computed=True,
            default={},
            nested=sync_schema.CONSUMER_OFFSET_SYNC,
        ),
        "acl_sync": Attribute(
            description="Copies the ACLs that the filters select from the source to the local cluster, and deletes the copies "
            "of ACLs that the source no longer has. A change is made in place.",
            optional=True,
            computed=True,
            default={},
            nested=sync_schema.ACL_SYNC,
        ),
        "auto_create_mirror_topics": Attribute(
            description="Creates mirror topics automatically for the source topics that the filters select, including topics "
            "that are created later. These mirror topics are not resources of this configuration, but can be imported. A "
            "change is made in place.",
            optional=True,
            computed=True,
            default={},
            nested=sync_schema.AUTO_CREATE,
        ),
        "config": Attribute(
            description="Further properties of the link, by their Cluster Linking names, with string values, for example "
            '`{ "replica.fetch.max.bytes" = "5242880" }`. `clusterlink link configuration list NAME` shows all of them, with '
            "their defaults and meanings. Default: none. A change is made in place, and a property that is removed returns to "
            "its default.",
            type=cty.map_of(cty.STRING),
            optional=True,
            computed=True,
            default=None,
            validators=(validators.no_null_values,),
        ),
        "on_destroy": Attribute(
            description="Behavior of destroy while the link has live mirror topics. `REFUSE`: destroy fails and changes "
            "nothing. `DETACH`: the mirroring of topics that the link has created automatically ends, and they keep their data "
            "and unlimited retention; destroy fails if other mirror topics remain. `FAILOVER`: mirror topics that are not "
            "destroyed in the same run become normal topics with the records that they have, which Terraform cannot undo, and "
            "then the link is deleted. Default `REFUSE`. A change only updates Terraform's state, and must be applied before "
            "the destroy.",
            type=cty.STRING,
            optional=True,
            computed=True,
            default="REFUSE",
            validators=(validators.one_of("REFUSE", "DETACH", "FAILOVER"),),
        ),
        "timeouts": timeouts_attribute(),
        "link_id": Attribute(
            description="Id that the engine assigned to the link. It is never reused.",
            type=cty.STRING,
            computed=True,
            keep_prior=True,
        ),
        "state": Attribute(
            description="Last known state: `ACTIVE`, `PAUSED`, `UNAVAILABLE` or `FAILED`. It can change at any time and never "
            "causes a planned change.",
            type=cty.STRING,
            computed=True,
        ),
        "error": Attribute(
            description="Last known error while the state is `UNAVAILABLE` or `FAILED`; otherwise null.",
            type=cty.STRING,
            computed=True,
        ),
    },
)
