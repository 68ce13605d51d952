"""Carry the options of a request into the engine's `Operation`, and back. A test checks that both have all of the table."""

from collections.abc import Mapping
from typing import Any

from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import StopOptions, TopicDisposal
from clusterlink_engine.model.operations import Accepted, Operation
from clusterlink_engine.model.treatment import Differences
from clusterlink_proto.operations import options as o
from clusterlink_proto.operations.table import OperationSpec


def operation_with(row: OperationSpec, given: Mapping[str, Any], *, is_dry_run: bool) -> Operation:
    """Return an operation that has the valid options of a request, and no mirror topics yet."""

    def has(option: o.Option) -> bool:
        return bool(given.get(option.name))

    chosen = given.get(o.DIFFERENCES.name)
    differences = Differences[(chosen or row.differences or "recopy").upper()]
    asks_for_deletion = chosen == "recopy"
    # A reverse that swapped whatever it finds would turn the topics back when it is repeated.
    default_direction = Direction.LOCAL_TO_REMOTE if row.verb.is_reverse else None
    return Operation(
        kind=row.verb,
        direction=Direction(given[o.DIRECTION.name]) if has(o.DIRECTION) else default_direction,
        options=StopOptions(
            quiet_ms=given.get(o.QUIET_FOR.name, 0),
            blocks_producers=has(o.BLOCK_PRODUCERS),
            ignores_groups=has(o.IGNORE_GROUPS),
            skip_offsets=given.get(o.SKIP_OFFSETS.name, 0),
            is_drill=has(o.DRILL),
        ),
        is_together=has(o.TOGETHER),
        is_forced=has(o.FORCE),
        start=given.get(o.START_OFFSET.name, ""),
        differences=differences,
        dead_gateways=tuple(given.get(o.DEAD_GATEWAYS.name, ())),
        ignores_transactions=has(o.IGNORE_TRANSACTIONS),
        accepts_risks=has(o.ACCEPT_RISKS),
        waits_for_copy=has(o.WAIT_FOR_COPY),
        is_unattended=has(o.UNATTENDED),
        discards=has(o.DISCARD),
        disposal=TopicDisposal(given[o.TOPIC_DISPOSAL.name]) if has(o.TOPIC_DISPOSAL) else None,
        accepted=Accepted(may_delete=is_dry_run or asks_for_deletion or not row.needs_preview),
    )


def options_of(operation: Operation) -> dict[str, Any]:
    """Return the values of the options in the row of an operation, by their names."""
    differences = operation.differences.name.lower()
    values = {
        o.DIRECTION.name: operation.direction,
        o.QUIET_FOR.name: operation.options.quiet_ms,
        o.BLOCK_PRODUCERS.name: operation.options.blocks_producers,
        o.IGNORE_GROUPS.name: operation.options.ignores_groups,
        o.SKIP_OFFSETS.name: operation.options.skip_offsets,
        o.DRILL.name: operation.options.is_drill,
        o.TOGETHER.name: operation.is_together,
        o.FORCE.name: operation.is_forced,
        o.START_OFFSET.name: operation.start,
        o.DEAD_GATEWAYS.name: operation.dead_gateways,
        o.IGNORE_TRANSACTIONS.name: operation.ignores_transactions,
        o.ACCEPT_RISKS.name: operation.accepts_risks,
        o.WAIT_FOR_COPY.name: operation.waits_for_copy,
        o.UNATTENDED.name: operation.is_unattended,
        o.DISCARD.name: operation.discards,
        o.TOPIC_DISPOSAL.name: operation.disposal,
        o.DIFFERENCES.name: "" if differences == operation.row.differences else differences,
    }
    return {option.name: values[option.name] for option in operation.row.options if option.name in values}
