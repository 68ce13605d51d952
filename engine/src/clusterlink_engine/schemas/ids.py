"""Keep the ids of two registries apart. Pure.

A registry gives a new schema its highest id plus one, and an import raises that highest id. So a standby would give the ids
of schemas that it has not got yet to others. A placeholder with a much higher id prevents that.

Example: the remote registry has the ids 1 to 57, so the local one gets a placeholder with 1,000,057. After a failover it
goes on with 1,000,058, and the lost id 58 can still be imported. Before the failback imports 1,000,058, the remote registry
gets a placeholder above that. The example leaves out `stagger`.
"""

import json
from collections.abc import Iterable
from typing import Literal
from zlib import crc32

from pydantic import BaseModel, ConfigDict

from clusterlink_engine.model import migrations
from clusterlink_engine.schemas.versions import RESERVATIONS, Catalog, Version, versions_of

STANDBY_MARGIN = 1_000_000

ACTIVE_MARGIN = 10_000
"""Margin while applications use the local cluster. If both sites register schemas in turns, each turn uses one up."""


class Reservation(BaseModel):
    """Facts of a placeholder, in the property `clusterlink` of its schema."""

    model_config = ConfigDict(frozen=True)

    version: Literal[1] = 1
    """Version of this format. See `model.migrations`."""
    link_id: str = ""
    nonce: str
    """Random text that no other placeholder has."""
    source_cluster: str = ""
    """Cluster from which the link copies to this registry. Empty in the remote registry."""


def highest(catalog: Catalog) -> int:
    """Return the highest id of a context, or 0."""
    return max((version.id for version in versions_of(catalog)), default=0)


def reservation(target: Catalog, source: Catalog, imports: Iterable[Version], margin: int) -> int | None:
    """Return the id of the placeholder that the target needs before some imports, or None if it needs none."""
    target_top, source_top = highest(target), highest(source)
    room = margin // 2
    would_follow_source = any(version.id > target_top for version in imports)
    source_is_ahead = any(target_top < version.id <= target_top + room for version in versions_of(source))
    source_is_near = source_top <= target_top < source_top + room
    # The first placeholder is also the probe whether the registry keeps ids.
    if would_follow_source or source_is_ahead or source_is_near or RESERVATIONS not in target:
        return max(target_top, source_top) + margin
    return None


def stagger(cluster_id: str) -> int:
    """Return how much higher a standby reserves, so that two standbys of one source most likely get different ranges."""
    return crc32(cluster_id.encode()) % (STANDBY_MARGIN // ACTIVE_MARGIN) * ACTIVE_MARGIN


def placeholder(target: Catalog, reserved_id: int, facts: Reservation) -> Version:
    """Return the version that reserves the ids up to one."""
    origin = f"cluster {facts.source_cluster}" if facts.source_cluster else "the other site"
    schema = {
        "type": "record",
        # A registry may compare schemas without their properties, and would then reuse the id of another placeholder.
        "name": f"Reserved_{facts.link_id}_{facts.nonce}",
        "doc": f"Placeholder of clusterlink. It keeps new ids apart from those of {origin}.",
        "fields": [],
        "clusterlink": facts.model_dump(),
    }
    number = max(target.get(RESERVATIONS, {}), default=0) + 1
    return Version(subject=RESERVATIONS, version=number, id=reserved_id, schema=json.dumps(schema), deleted=False)


def share_a_placeholder(first: Catalog, second: Catalog) -> bool:
    """Return whether two contexts are the same one, because each placeholder is written only once."""
    return not _reservations(first).isdisjoint(_reservations(second))


def is_of_another_link(catalog: Catalog, link_id: str) -> bool:
    """Return whether another link has copied to a context before. Its applications may have moved there."""
    return any(facts.link_id != link_id for facts in _reservations(catalog))


def receives_from(catalog: Catalog, cluster_id: str) -> bool:
    """Return whether a link from a cluster copies its schemas to this context."""
    return any(facts.source_cluster == cluster_id for facts in _reservations(catalog))


def _reservations(catalog: Catalog) -> set[Reservation]:
    return {_facts_of(version) for version in catalog.get(RESERVATIONS, {}).values() if not version.deleted}


def _facts_of(version: Version) -> Reservation:
    """Return the facts of a placeholder. One that this engine cannot read counts as that of another link."""
    try:
        return Reservation.model_validate(migrations.placeholder(json.loads(version.text)))
    except (AttributeError, LookupError, RecursionError, TypeError, ValueError):
        return Reservation(nonce=version.text)
