"""Quotas for the engine's client id."""

import asyncio

from kafka.protocol.admin import AlterClientQuotasRequest, AlterClientQuotasResponse

from clusterlink_engine.base.errors import Side
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster


def set_quota(cluster, key: str, value: float | None) -> None:
    """Set or remove the quota of the engine's client id."""

    async def alter() -> None:
        entry = AlterClientQuotasRequest.EntryData
        request = AlterClientQuotasRequest(
            entries=[
                entry(
                    entity=[entry.EntityData(entity_type="client-id", entity_name="clusterlink")],
                    ops=[entry.OpData(key=key, value=value or 0.0, remove=value is None)],
                )
            ],
            validate_only=False,
        )
        asked = Cluster(Side.LOCAL, [cluster.bootstrap_servers], Security())
        response = await asked.call(-1, request, AlterClientQuotasResponse, (0, 1))
        asked.close()
        assert [entry.error_code for entry in response.entries] == [0]

    asyncio.run(alter())
