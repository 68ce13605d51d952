"""Filters that can match nothing are refused, by the engine and by the provider in the same words."""

import pytest

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.model.filters import make_filter
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.resources.link import sync_rules


def _said(name: str, pattern_type: str, *, of_topics: bool) -> str:
    """Return what the engine says to a filter; the provider must say the same."""
    said = ""
    try:
        make_filter(name, pattern_type, "INCLUDE", "at", of_topics=of_topics)
    except InvalidArgumentError as error:
        said = str(error)
    entry = {"name": name, "pattern_type": pattern_type, "filter_type": "INCLUDE"}
    sync, filters = ("auto_create_mirror_topics", "filters") if of_topics else ("consumer_offset_sync", "group_filters")
    diagnostics = Diagnostics()
    sync_rules.validate({sync: {filters: [entry]}}, diagnostics)
    assert "".join(item.detail for item in diagnostics) == said
    return said


@pytest.mark.parametrize(
    ("name", "pattern_type", "advice"),
    [
        ("orders.*", "LITERAL", 'Use "orders." with PREFIXED.'),
        ("orders.*", "PREFIXED", 'Use "orders." with PREFIXED.'),
        ("orders*", "LITERAL", 'Use "orders" with PREFIXED.'),
        ("^orders$", "LITERAL", 'Use "orders" with PREFIXED.'),
        ("orders-[0-9]+", "LITERAL", 'Use "orders-" with PREFIXED.'),
        ("orders|payments", "LITERAL", 'Use "orders" with PREFIXED.'),
        (r"orders\.eu", "LITERAL", 'Use "orders" with PREFIXED.'),
        (".*", "LITERAL", "Use the beginning of the names"),
        ("*.eu", "LITERAL", "Use the beginning of the names"),
        ("*", "PREFIXED", "Use LITERAL to match every name."),
        (" orders", "LITERAL", "Remove it."),
    ],
)
def test_a_pattern_is_refused_with_what_works(name: str, pattern_type: str, advice: str) -> None:
    for of_topics in (False, True):
        said = _said(name, pattern_type, of_topics=of_topics)
        assert advice in said
        assert ("use REGEX" in said) == ("looks like a pattern" in said)


def test_what_no_topic_can_be_called_may_be_a_group() -> None:
    for name in ("my orders", "orders/eu", "$Default", "billing (eu)"):
        assert "cannot match a topic" in _said(name, "LITERAL", of_topics=True)
        assert not _said(name, "LITERAL", of_topics=False)


def test_names_prefixes_and_every_name_are_accepted() -> None:
    for name, pattern_type in (("*", "LITERAL"), ("orders.", "PREFIXED"), ("orders.eu-1_b", "LITERAL")):
        assert not _said(name, pattern_type, of_topics=True)
