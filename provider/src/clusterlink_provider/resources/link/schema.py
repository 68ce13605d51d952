"""The schema of `clusterlink_link`."""

from clusterlink_proto.link.table import LINK
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.schema import Attribute, Schema
from clusterlink_provider.resources import state_upgrades, validators
from clusterlink_provider.resources.durations import timeouts_attribute
from clusterlink_provider.resources.link.attributes import attributes_of

SCHEMA = Schema(
    upgraders=(state_upgrades.link_to_1,),
    description="A cluster link: a named connection from a remote Kafka cluster (the source) to the engine's local "
    "cluster (the destination). Mirror topics belong to a link.",
    attributes={
        "id": Attribute(description="Same as `name`.", type=cty.STRING, computed=True, keep_prior=True),
        **attributes_of(LINK),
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
