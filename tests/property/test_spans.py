"""Spans behave like sets of offsets. The evidence of the gate is computed with them."""

from hypothesis import given
from hypothesis import strategies as st

from clusterlink_engine.model import spans

_OFFSETS = st.integers(0, 30)
_SPANS = st.dictionaries(st.integers(0, 2), st.lists(st.tuples(_OFFSETS, _OFFSETS), max_size=4))


def offsets(some):
    return {(index, offset) for index, each in some.items() for first, end in each for offset in range(first, end)}


@given(_SPANS, _SPANS)
def test_the_operations_are_those_of_sets(one, other):
    assert offsets(spans.union(one, other)) == offsets(one) | offsets(other)
    assert offsets(spans.common(one, other)) == offsets(one) & offsets(other)
    assert offsets(spans.without(one, other)) == offsets(one) - offsets(other)
    assert spans.size(spans.union(one)) == len(offsets(one))
    assert bool(spans.without(one, other)) == bool(offsets(one) - offsets(other))
