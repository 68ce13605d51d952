"""The schema of `clusterlink_route`."""

from typing import Final

from clusterlink_proto.link.addresses import bootstrap_addresses
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.schema import Attribute, Schema, computed, optional, required
from clusterlink_provider.resources import validators
from clusterlink_provider.resources.durations import duration_between, timeouts_attribute
from clusterlink_provider.resources.route import switchover


def _valid_advertise(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Check an address before a replacement has destroyed the old route. The engine has the same rule."""
    if not validators.check_address(value, "", path, diagnostics):
        return
    if bootstrap_addresses([value], "") != (value,) or value.rpartition(":")[0] in ("0.0.0.0", "[::]"):  # noqa: S104 - refused
        diagnostics.error(
            "Invalid address",
            f'Clients cannot use "{value}". Write one host:port at which they reach the gateways, such as '
            '"kafka.example.com:9192".',
            path,
        )


SCHEMA: Final = Schema(
    description="A route: the address at which clients reach the gateways, and the mirror topics that move with these "
    "clients in a switchover. The gateways are processes of their own (`clusterlink gateway serve`), and destroy fails "
    "until they are stopped. Destroy changes no topic.",
    attributes={
        "id": computed("Same as `name`.", cty.STRING, keep_prior=True),
        "name": required(
            'Name of the route, unique on the engine. It may contain ASCII letters and digits, ".", "_" and "-". '
            "A change replaces the route.",
            cty.STRING,
            validators.legal_name,
            replace=True,
        ),
        "link": required(
            "Name of a `BIDIRECTIONAL` link. A change replaces the route.",
            cty.STRING,
            validators.legal_name,
            replace=True,
        ),
        "advertise": required(
            "Address (`host:port`) at which clients reach the gateways. Each broker gets one of the next ports. "
            "A change replaces the route.",
            cty.STRING,
            _valid_advertise,
            replace=True,
        ),
        "topics": optional(
            "Names of the mirror topics that move together. Default: all mirror topics of the link. A change is "
            "made in place.",
            cty.set_of(cty.STRING),
            validators.legal_names,
            default=None,
            if_empty=validators.ALL_OR_NONE,
        ),
        "max_pause": optional(
            f"{switchover.MAX_PAUSE} Default `5s`. A change is made in place.",
            cty.STRING,
            switchover.valid_pause,
            default="5s",
        ),
        "acknowledge": optional(
            "Preview. With `SYNC`, clients learn of a record only when the standby has it. Default `ASYNC`. A change is made "
            "in place.",
            cty.STRING,
            validators.one_of("ASYNC", "SYNC"),
            default="ASYNC",
        ),
        "sync_timeout": optional(
            "Time after which clients go on without the standby, from `100ms` to `1h`. Default: they keep waiting. A change "
            "is made in place.",
            cty.STRING,
            duration_between("100ms", "1h"),
            default=None,
        ),
        "allow_release": optional(
            "Whether the signal `USR1` lets a gateway go on without the standby. Default `false`. A change is made in place.",
            cty.BOOL,
            default=False,
        ),
        "active": Attribute(
            description="Cluster of the link that the clients use: `REMOTE` or `LOCAL`. A new route starts at the cluster on "
            "which its topics are written. Default: the cluster that they use now, so a switchover from outside causes no "
            "planned change. A change runs a switchover and waits for its end, and the plan shows its checks as warnings.",
            type=cty.STRING,
            optional=True,
            computed=True,
            keep_prior=True,
            validators=(switchover.valid_side,),
            if_empty="An empty value would hide the cluster that the clients use.",
        ),
        "accept_risks": optional(
            f"{switchover.ACCEPT_RISKS} A change only updates Terraform's state.", cty.BOOL, default=False
        ),
        "timeouts": timeouts_attribute({"update": f", or `{switchover.DEFAULT_TIMEOUT}` for a switchover"}),
        "broker_ports": computed(
            "Advertised ports by broker id, for the brokers of both clusters. A broker keeps its port.",
            cty.map_of(cty.NUMBER),
            keep_prior=True,
        ),
        "generation": computed("1, plus the number of completed switchovers.", cty.NUMBER, keep_prior=True),
    },
)
