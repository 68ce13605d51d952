"""Filters by regular expression: what they select, what is refused, and what they cost."""

import re
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from clusterlink_engine.api.convert import link_spec
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.model.filters import Filter, named, select
from clusterlink_engine.model.specs import check_link
from clusterlink_engine.settings import Limits
from clusterlink_proto import v1

_FIELDS = {"topics": "link.auto_create_mirror_topics.filters", "groups": "link.consumer_offset_sync.group_filters"}


def _regex(pattern: str, kind: str = "INCLUDE") -> Filter:
    return Filter(name=pattern, pattern_type="REGEX", filter_type=kind)


def _check(of: str, *patterns: str) -> None:
    link = v1.Link(name="link", remote_cluster=v1.RemoteCluster(bootstrap_servers=["broker:9092"]))
    filters = link.auto_create_mirror_topics.filters if of == "topics" else link.consumer_offset_sync.group_filters
    filters.extend(v1.Filter(name=pattern, pattern_type="REGEX") for pattern in patterns)
    check_link(link_spec(link), Limits())


def test_a_pattern_matches_the_whole_name_and_exclude_wins():
    filters = [_regex(r"orders-\d+|pay"), _regex(".*7", "EXCLUDE"), Filter(name="x7"), Filter(name="y")]
    names = ["orders-1", "orders-17", "my-orders-1", "orders-1x", "orders-1\n", "pay", "payments", "x7", "y"]
    assert select(filters, names) == ["orders-1", "pay", "y"]
    assert named(filters) == {"y"}


def test_patterns_do_not_change_each_other():
    filters = [_regex("(?i)a"), _regex("b"), _regex(r"\Qc."), _regex("(?P<n>d)"), _regex("(?P<n>e)")]
    assert select(filters, ["A", "B", "b", "c.", "cx", "d", "e"]) == ["A", "b", "c.", "d", "e"]


def test_any_name_of_a_group_can_be_matched():
    names = ["grüße", "\0", "\udc80", ""]
    assert select([_regex(".*")], names) == names
    assert select([_regex("gr..e")], names) == ["grüße"]


_PATTERNS = st.recursive(
    st.sampled_from(["a", "b", ".", r"\.", "[ab]", "[^a]", r"\w"]),
    lambda inner: st.builds(
        str.format, st.sampled_from(["{}{}", "{}|{}", "({})*{}", "({})?({}){{1,2}}"]), inner, inner
    ),
    max_leaves=5,
)


@given(st.lists(_PATTERNS, min_size=1, max_size=3), st.lists(st.text("ab.", max_size=5)))
def test_the_result_is_that_of_a_backtracking_matcher(patterns, names):
    expected = [name for name in names if any(re.fullmatch(pattern, name) for pattern in patterns)]
    assert select([_regex(pattern) for pattern in patterns], names) == expected


def test_a_pattern_that_backtracks_forever_elsewhere_is_quick():
    before = time.process_time()
    assert select([_regex("(a+)+b"), _regex("(a|aa)*c")], ["a" * 32_000] * 20) == []
    assert time.process_time() - before < 1


@pytest.mark.parametrize("of", _FIELDS)
@pytest.mark.parametrize(
    ("patterns", "said"),
    [
        (["(?!tmp).*"], "no look-around; put the exceptions into a filter of type EXCLUDE"),
        ([".*(?<!tmp)"], "no look-around"),
        ([r"(a)\1"], "no back references"),
        (["a*+"], "possessive"),
        (["[a-z&&[^x]]"], "cannot combine classes"),
        (["[a-c[x-z]]"], "cannot combine classes"),
        (["*"], 'Write ".*"'),
        (["(a"], '"(a" is not a valid regular expression (missing ): (a)'),
        ([r"\pL{1000}"], "Use fewer or smaller repetitions"),
        ([f".{{1000}}{number}" for number in range(3)], "more than 20,000 instructions"),
        ([f"{number}{'a' * 999}" for number in range(9)], "9,000 characters together; use at most 8,192"),
        ([r"\pL" * 51], "51 Unicode classes"),
    ],
)
def test_a_bad_pattern_is_refused_at_its_field_and_nothing_is_printed(of, patterns, said, capfd):
    with pytest.raises(InvalidArgumentError, match=re.escape(said)) as caught:
        _check(of, *patterns)
    assert caught.value.field == _FIELDS[of]
    assert capfd.readouterr().err == ""


def test_a_list_of_mirror_maker_is_not_a_pattern_for_topics():
    with pytest.raises(InvalidArgumentError, match="has a comma or a space"):
        _check("topics", "orders.*,payments")
    _check("groups", "billing, eu.*")


def test_usual_patterns_and_the_largest_lists_are_accepted():
    _check("topics", r".*[\-\.]internal", r".*\.replica", "_a|b", "a{1,3}", "[[:alpha:]]+", r"[\[a]", r"\Q[[\E")
    many = [rf"team{number}\..*" for number in range(500)]
    _check("topics", *many)
    assert select(list(map(_regex, many)), ["team499.a", "team500.a"]) == ["team499.a"]
    assert select([_regex("(?:[ab]?){999}" * 9)], ["ab" * 100, "c"]) == ["ab" * 100]
