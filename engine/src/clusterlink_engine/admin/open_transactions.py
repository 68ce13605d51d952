"""Find transactions that have not ended yet (KIP-664).

When a transaction ends, its coordinator writes a marker to each partition of the transaction. The
coordinator knows the partitions by topic name, so a topic that was re-created under the same name
also gets the marker. A partition can belong to a transaction without data, for example because the
broker rejected the batch. Then neither its last stable offset nor DescribeProducers shows this.
"""

from collections.abc import Collection, Sequence

from kafka.protocol.admin.transactions import (
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
    ListTransactionsRequest,
    ListTransactionsResponse,
)

from clusterlink_engine.admin.joint_requests import shared
from clusterlink_engine.admin.permission_probe import attempt, verdict
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.model.acls import AclOperation, AclResourceType
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error

LIST_TRANSACTIONS = (0, 0)  # API key 66
DESCRIBE_TRANSACTIONS = (0, 0)  # API key 65

# States in which markers are still to be written. Kafka ignores unknown names.
UNFINISHED = ("Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence")

# Maximum number of transactional ids in a request.
_TOGETHER = 500


async def sees_all_transactions(cluster: Cluster) -> bool:
    """Return whether the engine may describe all transactional ids, as far as a test can show that.

    Raises:
        KafkaError: The request failed.
    """
    codes = await shared(attempt, cluster, AclResourceType.TRANSACTIONAL_ID, AclOperation.DESCRIBE, ("*",))
    return all(verdict(code) is not False for code in codes.values())


async def open_transactions(cluster: Cluster) -> dict[str, list[str]]:
    """Return the sorted transactional ids of unfinished transactions, by the topics that they include.

    Kafka omits transactional ids for which the engine has no DESCRIBE permission.

    Raises:
        KafkaError: The request failed, for example with COORDINATOR_LOAD_IN_PROGRESS soon after a
            broker has started.
    """
    return await shared(_open_transactions, cluster)


async def _open_transactions(cluster: Cluster) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for node in (await cluster.metadata([])).brokers:
        request = ListTransactionsRequest(state_filters=list(UNFINISHED), producer_id_filters=[])
        response = await cluster.call(node, request, ListTransactionsResponse, LIST_TRANSACTIONS)
        if response.error_code:
            raise broker_error(response.error_code, f"ListTransactions of broker {node}", cluster.side)
        names = [state.transactional_id for state in response.transaction_states]
        for start in range(0, len(names), _TOGETHER):
            for topic, name in await _topics(cluster, node, names[start : start + _TOGETHER]):
                found.setdefault(topic, []).append(name)
    return {topic: sorted(names) for topic, names in found.items()}


async def _topics(cluster: Cluster, node: int, names: Collection[str]) -> set[tuple[str, str]]:
    """Return the topics in the unfinished transactions of a coordinator, each with the transactional id."""
    request = DescribeTransactionsRequest(transactional_ids=list(names))
    response = await cluster.call(node, request, DescribeTransactionsResponse, DESCRIBE_TRANSACTIONS)
    for state in response.transaction_states:
        if state.error_code in (Code.NOT_COORDINATOR, Code.COORDINATOR_LOAD_IN_PROGRESS):
            raise broker_error(state.error_code, f'DescribeTransactions of "{state.transactional_id}"', cluster.side)
    return {
        (entry.topic, state.transactional_id)
        for state in response.transaction_states
        if not state.error_code and state.transaction_state in UNFINISHED  # It may have expired since it was listed.
        for entry in state.topics
    }


def described(names: Sequence[str]) -> str:
    """Return a sentence about the transactions to wait for. There must be at least one."""
    quoted = [f'"{name}"' for name in names]
    return (
        f"the transaction of the transactional id {some_of(quoted, 1)} has not ended; if its producer has died, the "
        "transaction ends after transaction.timeout.ms"
    )
