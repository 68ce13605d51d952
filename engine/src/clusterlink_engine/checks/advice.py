"""What each kind of problem means, and what helps. Pure.

This is the only home of these rules. The command line, the console and the provider display them.
"""

from collections.abc import Container, Mapping
from typing import NamedTuple

from clusterlink_engine.base.retries import RETRYING
from clusterlink_engine.checks.actions import Remedy
from clusterlink_engine.model import disks
from clusterlink_engine.model.states import EXTRA_PARTITIONS
from clusterlink_engine.model.topic_settings import BLOCK

# These are possible in every state.
_ALWAYS = frozenset({Remedy.DESCRIBE, Remedy.DESCRIBE_ROUTE, Remedy.CHECK_LINK})

NEED_BOTH_CLUSTERS = frozenset(
    {Remedy.REBUILD, Remedy.REPAIR, Remedy.TRIM, Remedy.VERIFY, Remedy.RESTORE, Remedy.UNDO_FAILOVER}
)
"""Actions that are not advised while the remote cluster is unavailable."""

AFTER_THE_OUTAGE = "Deal with the unavailable remote cluster first. A repair needs it."


class ProblemKind(NamedTuple):
    """Kind of problem.

    Attributes:
        title: Headline, with `{}` for the name of the object.
        help: What happens by itself, and how to choose among the actions.
        actions: What helps, the safest first.
        plural_title: Headline for several mirror topics, after their number.
    """

    title: str
    help: str
    actions: tuple[Remedy, ...] = ()
    plural_title: str = ""

    def possible(self, allowed: Container[str] | None) -> list[Remedy]:
        """Return the actions that are possible for an object. None allows all of them."""
        return [action for action in self.actions if allowed is None or action in allowed or action in _ALWAYS]


_BY_ITSELF = "The engine keeps trying, and continues as soon as the cause is gone."
_STUCK = ProblemKind(
    "Mirror topic {} does not continue",
    _BY_ITSELF,
    (Remedy.DESCRIBE, Remedy.CHECK_LINK),
    "mirror topics do not continue",
)


def _failed(text: str, actions: tuple[Remedy, ...]) -> ProblemKind:
    return ProblemKind("Mirror topic {} has failed", text, actions, "mirror topics have failed")


KINDS: Mapping[str, ProblemKind] = {
    # The engine.
    "ENGINE_WARNING": ProblemKind("The engine does not work normally", ""),
    "PROCESS_GONE": ProblemKind("An engine process is gone", ""),
    "NO_LEADER": ProblemKind(
        "No engine process can lead",
        "Nothing is copied. The engine continues by itself when it reaches the local cluster again.",
    ),
    "PROCESS_NOT_JOINED": ProblemKind(
        "An engine process cannot connect to the leader", "The other processes do its work."
    ),
    "PROCESS_CUT_OFF": ProblemKind(
        "An engine host cannot reach a remote cluster",
        "Hosts near the local cluster that reach it take over within 30 seconds. Repair the network of this host.",
    ),
    "LOCAL_BOOTSTRAP_DOWN": ProblemKind(
        "The engine could not start again",
        "It continues with the brokers that it knows. Set local_cluster.bootstrap_servers to the addresses of running brokers.",
    ),
    "ENGINE_RETRYING": ProblemKind("The engine cannot do some of its work", _BY_ITSELF),
    "CERTIFICATE_EXPIRES": ProblemKind(
        "A certificate must be renewed",
        "New connections fail after it has expired. Engines and gateways load renewed files by themselves.",
    ),
    # Links.
    "SOURCE_DOWN": ProblemKind(
        "The source of {} does not respond",
        "If the source will be back soon, wait: copying continues by itself. If your applications must go on now, fail over.",
        (Remedy.CHECK_LINK, Remedy.FAILOVER_ALL),
    ),
    "ONE_CLUSTER": ProblemKind("Both sides of link {} are one cluster", "", (Remedy.CHECK_LINK,)),
    "FORMER_SOURCE_DOWN": ProblemKind(
        "The former source of {} does not respond",
        "Nothing is mirrored from there any more. Keep producers away from it when it is back.",
        (Remedy.CHECK_LINK, Remedy.PAUSE_LINK),
    ),
    "REMOTE_DOWN": ProblemKind(
        "The remote cluster of {} does not respond",
        "The link has no mirror topics. It continues by itself as soon as the cluster responds.",
        (Remedy.CHECK_LINK,),
    ),
    "SOURCE_PARTLY_DOWN": ProblemKind(
        "Some partitions of the source of {} cannot be read",
        "All others are copied. These continue by themselves as soon as they have a leader that responds.",
        (Remedy.LIST_MIRROR_TOPICS, Remedy.CHECK_LINK),
    ),
    "MIRROR_CLUSTER_DOWN": ProblemKind(
        "The cluster with the mirrors of {} does not respond",
        "The sources are on the local cluster and keep all records. Copying continues as soon as the other one responds.",
        (Remedy.CHECK_LINK,),
    ),
    "LINK_FAILED": ProblemKind(
        "The link {} has failed",
        "Copying continues as soon as the link has the right bootstrap servers, and a valid password or certificate.",
        (Remedy.CHECK_LINK,),
    ),
    "PERMISSION_MISSING": ProblemKind("{} lacks a permission", "", (Remedy.CHECK_LINK,)),
    "LOGIN_REFUSED": ProblemKind(
        "New connections of {} are refused",
        "Copying continues with existing connections. Give the link a valid password or certificate.",
        (Remedy.CHECK_LINK,),
    ),
    "BOOTSTRAP_DOWN": ProblemKind(
        "The link {} would not survive a restart of the engine",
        "Copying continues with the brokers that the engine knows. Give the link the addresses of running brokers.",
        (Remedy.CHECK_LINK,),
    ),
    "CONNECTOR_FAILING": ProblemKind(
        "A connector of the link {} is passed over",
        "Look at the log of `clusterlink connect` on that host. Repair it, or stop it.",
    ),
    "LINK_RETRYING": ProblemKind("The link {} cannot do some of its work", _BY_ITSELF, (Remedy.CHECK_LINK,)),
    "TOPICS_NOT_COPIED": ProblemKind(
        "The link {} does not copy all topics that it selects",
        "Resume, create or fail back their mirror topics. If they need no copy, exclude them in the filters.",
        (Remedy.LIST_MIRROR_TOPICS,),
    ),
    "EXCLUDED_TOPICS": ProblemKind(
        "The link {} copies topics that it does not select",
        "Filters only create mirror topics. Delete these, select them again, or declare them in Terraform.",
        (Remedy.LIST_MIRROR_TOPICS,),
    ),
    "NO_SECOND_COPY": ProblemKind(
        "Topics of the link {} have no second copy",
        "End the failover. If they are to stay here, delete their mirror topics, or remove their Terraform resources; the "
        "topics stay. The property failover.max.unprotected.ms has the time limit.",
        (Remedy.FAILBACK, Remedy.UNDO_FAILOVER),
    ),
    "FAILBACK_INCOMPLETE": ProblemKind(
        "Topics of the link {} flow the wrong way",
        "They were created after the failover, and their applications cannot write to the remote cluster yet.",
        (Remedy.FAILBACK,),
    ),
    "DRILL": ProblemKind(
        "The link {} is in a drill",
        "Stop the test applications, and end it with the undo. A failover without --drill makes it real.",
        (Remedy.UNDO_FAILOVER,),
    ),
    "QUOTA_EXCEEDED": ProblemKind(
        "A quota throttles the link {}",
        "Copying continues at its rate. Raise the quota for the engine's user or the client id clusterlink.",
        (Remedy.LIST_MIRROR_TOPICS,),
    ),
    "TASK_FAILING": ProblemKind("{} has errors", "The next run tries again.", (Remedy.LIST_TASKS, Remedy.CHECK_LINK)),
    # Mirror topics.
    "MAY_BE_ONLY_COPY": _failed(
        "It may have the only copy of records. Fail over if the source has lost them by accident, and applications need them.",
        (Remedy.REPAIR, Remedy.FAILOVER),
    ),
    "FOREIGN_WRITE": _failed("If another client writes to the topic, stop it first.", (Remedy.REPAIR,)),
    "WRONG_RECORDS": _failed(
        "Consumers get wrong records from the named offset on. If another client writes to the topic, stop it first.",
        (Remedy.REPAIR,),
    ),
    "MIRROR_CHANGED": _failed("Find out who has changed the topic, and stop its producers.", (Remedy.REPAIR,)),
    "RECORDS_NOT_COPYABLE": _failed(
        "It fails again at the same records, unless the source has deleted them or the cause is gone.",
        (Remedy.REPAIR, Remedy.FAILOVER),
    ),
    "SOURCE_IN_DRILL": ProblemKind(
        "The source of mirror topic {} is in a drill",
        "Copying continues by itself when that drill is undone, or becomes real.",
        (Remedy.DESCRIBE,),
        "mirror topics have sources that are in a drill",
    ),
    "SOURCE_UNREADABLE": ProblemKind(
        "Mirror topic {} cannot read its source",
        "Copying continues by itself as soon as the source responds.",
        (Remedy.DESCRIBE, Remedy.CHECK_LINK, Remedy.FAILOVER),
        "mirror topics cannot read their sources",
    ),
    "WAITING": ProblemKind(
        "Mirror topic {} waits",
        "The operation continues by itself as soon as it can.",
        (Remedy.DESCRIBE, Remedy.CANCEL, Remedy.FAILOVER),
        "mirror topics wait",
    ),
    "RESTORING": ProblemKind(
        "Mirror topic {} is not complete yet",
        "The engine continues by itself, unless it is paused. Do not fail it over meanwhile if you can wait.",
        (Remedy.DESCRIBE,),
        "mirror topics are not complete yet",
    ),
    "DISK_FULL": ProblemKind(
        "Mirror topic {} waits for disk space",
        f"Add disk space, or delete topics there. Copying continues by itself. The setting {disks.SETTING} has the limit.",
        (Remedy.DESCRIBE,),
        "mirror topics wait for disk space",
    ),
    "STARTS_LATER": ProblemKind(
        "Mirror topic {} lacks older records",
        "A rebuild copies the topic again. Otherwise this ends when the source deletes these records, too.",
        (Remedy.DESCRIBE, Remedy.REBUILD),
        "mirror topics lack older records",
    ),
    "WRITTEN_IN_PAUSE": ProblemKind(
        "Mirror topic {} was written while it is paused",
        "Stop that client, and resume the link or the mirror topic. The engine then sets the records aside for a replay.",
        (Remedy.DESCRIBE,),
        "mirror topics were written while they are paused",
    ),
    "BLOCK_LIFTED": ProblemKind(
        "The former source of {} is no longer blocked",
        f"To block it again, set max.message.bytes={BLOCK['max.message.bytes']} in the tool that manages that topic. "
        "If you need no block, end it with `clusterlink mirror unblock-producers`.",
        (Remedy.DESCRIBE,),
        "former sources are no longer blocked",
    ),
    RETRYING: _STUCK,
    "STALLED": _STUCK,
    "LATE": ProblemKind("Mirror topic {} is late", "", (Remedy.DESCRIBE,), "mirror topics are late"),
    "MAY_DIFFER": ProblemKind(
        "Mirror topic {} may differ from its source",
        "Clear the warnings when you have dealt with them.",
        (Remedy.VERIFY, Remedy.CLEAR_WARNINGS),
        "mirror topics may differ from their sources",
    ),
    "DIVERGED": ProblemKind(
        "Mirror topic {} has a diverged range",
        "All other records are exact, and copying continues. A rebuild makes the whole topic exact. A trim is faster, but "
        "the mirror loses all older records.",
        (Remedy.VERIFY, Remedy.REBUILD, Remedy.TRIM),
        "mirror topics have diverged ranges",
    ),
    EXTRA_PARTITIONS: ProblemKind(
        "Mirror topic {} has more partitions than its source",
        "After a cutover, producers would send keys to other partitions than before. Add the partitions to the source, too.",
        (Remedy.DESCRIBE,),
        "mirror topics have more partitions than their sources",
    ),
    "RECORDS_LOST": ProblemKind(
        "Mirror topic {} has lost records",
        "They cannot be copied any more. Give the source a longer retention, or keep the lag shorter.",
        (Remedy.DESCRIBE, Remedy.CLEAR_WARNINGS),
        "mirror topics have lost records",
    ),
    "STOP_INCOMPLETE": ProblemKind(
        "The stop of {} is not complete", _BY_ITSELF, (Remedy.DESCRIBE,), "mirror topics are not stopped completely"
    ),
    "FORMER_SOURCE_WRITTEN": ProblemKind(
        "The former source of {} has records that are not here",
        "Stop or move the producers there. The engine sets their records aside for a replay. If production stays there, "
        "delete the mirror topic, which keeps its topic.",
        (Remedy.DESCRIBE,),
        "former sources have records that are not here",
    ),
    "RECORDS_WAITING": ProblemKind("Applications of link {} lack records", ""),
    # Routes.
    "GATEWAY_SILENT": ProblemKind(
        "A gateway of route {} is silent",
        "A silent gateway has ended, or cannot reach the engine, and prevents a switchover. Read its log, and start it "
        "with the same name if it has ended.",
        (Remedy.DESCRIBE_ROUTE,),
    ),
    "GATEWAY_CANNOT_CONNECT": ProblemKind(
        "A gateway of route {} cannot connect to a cluster",
        "Check that the cluster runs and that the gateway can reach it. Then check the addresses and the TLS settings in "
        "the gateway's section remote_cluster or local_cluster.",
        (Remedy.DESCRIBE_ROUTE,),
    ),
    "NO_GATEWAY": ProblemKind(
        "Route {} has no gateway any more",
        "Start a gateway. If all applications have left the route, delete it.",
        (Remedy.DESCRIBE_ROUTE,),
    ),
    "ROUTE_LEFT_BEHIND": ProblemKind(
        "Route {} leads to topics that were failed over",
        "Move all its clients, or take these topics out of the route if the clients are to stay.",
        (Remedy.DESCRIBE_ROUTE,),
    ),
    "ROUTE_WAITING": ProblemKind(
        "The clients of route {} wait for the standby",
        "They go on as soon as the mirror has their records. If the remote cluster is lost, fail over. To go on without the "
        "standby, send SIGUSR1 to each gateway if the route allows a release. Or set `acknowledge` of the route to async, "
        "which works only while the local cluster can store the change.",
        (Remedy.DESCRIBE_ROUTE, Remedy.CHECK_LINK),
    ),
    "ROUTE_DEGRADED": ProblemKind(
        "Route {} is not in sync",
        "It is in sync again when the cause is gone, and the mirror topics have caught up. If a written topic has no "
        "mirror, create one. Or give up its records: restart or stop its producers, and repeat `route update` with "
        "`--acknowledge sync` and the same options.",
        (Remedy.DESCRIBE_ROUTE,),
    ),
    "WRITES_HELD": ProblemKind(
        "A switchover of route {} holds the writes",
        "This is part of every switchover, and normally ends within seconds.",
        (Remedy.DESCRIBE_ROUTE, Remedy.CANCEL_SWITCHOVER),
    ),
    "SWITCHOVER_STUCK": ProblemKind(
        "A switchover of route {} is stuck",
        "Producers soon reach their time limits. Make sure that the engine reaches both clusters. If the old one is "
        "lost after the point of no return, fail the route's topics over. Restarting a gateway does not help.",
        (Remedy.DESCRIBE_ROUTE, Remedy.CHECK_LINK, Remedy.CANCEL_SWITCHOVER),
    ),
    "SWITCHOVER_WAITING": ProblemKind(
        "A switchover of route {} waits",
        _BY_ITSELF,
        (Remedy.DESCRIBE_ROUTE, Remedy.CHECK_LINK, Remedy.CANCEL_SWITCHOVER),
    ),
    "SWITCHOVER_WARNINGS": ProblemKind(
        "The last switchover of route {} has warnings",
        "Check the applications and topics that they name. This problem ends by itself.",
        (Remedy.DESCRIBE_ROUTE,),
    ),
}
"""All kinds of problems, by their codes."""

_RUNBOOKS: Mapping[str, tuple[str, ...]] = {
    "engine-is-down": (
        *("ENGINE_WARNING", "PROCESS_GONE", "ENGINE_RETRYING", "LOCAL_BOOTSTRAP_DOWN"),
        *("NO_LEADER", "PROCESS_NOT_JOINED", "PROCESS_CUT_OFF"),
    ),
    "source-is-down": (
        *("SOURCE_DOWN", "REMOTE_DOWN", "SOURCE_PARTLY_DOWN", "MIRROR_CLUSTER_DOWN", "SOURCE_UNREADABLE"),
        *("LINK_FAILED", "LOGIN_REFUSED", "BOOTSTRAP_DOWN", "CONNECTOR_FAILING", "ONE_CLUSTER"),
    ),
    "failback-after-a-disaster": (
        "FORMER_SOURCE_DOWN",
        "STOP_INCOMPLETE",
        "NO_SECOND_COPY",
        "FAILBACK_INCOMPLETE",
        "DRILL",
        "SOURCE_IN_DRILL",
    ),
    "certificate-expires": ("CERTIFICATE_EXPIRES",),
    "former-source-has-records": ("FORMER_SOURCE_WRITTEN", "RECORDS_WAITING", "BLOCK_LIFTED"),
    "sync-has-errors": ("TASK_FAILING", "PERMISSION_MISSING", "LINK_RETRYING", "TOPICS_NOT_COPIED", "EXCLUDED_TOPICS"),
    "mirror-has-failed": (
        *("MAY_BE_ONLY_COPY", "FOREIGN_WRITE", "MIRROR_CHANGED", "RECORDS_NOT_COPYABLE", "MAY_DIFFER"),
        *("WRONG_RECORDS", "WRITTEN_IN_PAUSE", "DIVERGED", "STARTS_LATER", EXTRA_PARTITIONS),
    ),
    "lag-grows": ("WAITING", "RESTORING", RETRYING, "STALLED", "LATE", "RECORDS_LOST", "QUOTA_EXCEEDED", "DISK_FULL"),
    "route-needs-attention": (
        *("GATEWAY_SILENT", "GATEWAY_CANNOT_CONNECT", "NO_GATEWAY", "ROUTE_LEFT_BEHIND", "WRITES_HELD"),
        *("SWITCHOVER_STUCK", "SWITCHOVER_WAITING", "SWITCHOVER_WARNINGS", "ROUTE_WAITING", "ROUTE_DEGRADED"),
    ),
}
RUNBOOKS: Mapping[str, str] = {
    code: f"docs/operations/runbooks/{page}.md" for page, codes in _RUNBOOKS.items() for code in codes
}
"""Page of the manual for each kind of problem."""
