"""Each option of the table reaches the engine's request, and comes back from it."""

import pytest

from clusterlink_engine.api.request_options import operation_with, options_of
from clusterlink_proto.operations.options import OptionType
from clusterlink_proto.operations.table import OPERATIONS

_CASES = [(row, option) for row in OPERATIONS.values() for option in row.options]


def _value(row, option):
    if option.choices:
        return "refuse" if "refuse" in option.values and row.differences != "refuse" else option.values[-1]
    return {OptionType.FLAG: True, OptionType.NAMES: ("a",), OptionType.OFFSET: "latest"}.get(option.type, 7)


@pytest.mark.parametrize(("row", "option"), _CASES, ids=[f"{row.verb}-{option.name}" for row, option in _CASES])
def test_an_option_is_not_lost(row, option):
    given = {option.name: _value(row, option)}
    returned = options_of(operation_with(row, given, is_dry_run=False))
    defaults = {"direction": "LOCAL_TO_REMOTE"} if row.verb.is_reverse else {}
    assert {name: value for name, value in returned.items() if value} == defaults | given
