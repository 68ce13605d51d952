"""Two commands never judge the same facts differently, and every rule reaches a command."""

from dataclasses import replace

from hypothesis import given, settings
from hypothesis import strategies as st

from clusterlink_engine.checks.facts.known import Known
from clusterlink_engine.checks.finding import Severity, one_for_each_code
from clusterlink_engine.checks.selection import (
    GATHERED,
    NOT_COMPARED,
    RULES,
    SWITCHOVER_CODES,
    for_switchover,
    judge,
    refuses,
)
from clusterlink_engine.model.affected_group import AffectedGroup
from tests.unit.engine.checks import moves

_ACLS = st.builds(
    moves.acl,
    st.sampled_from(["orders", "ord", "other", "*"]),
    st.sampled_from(["LITERAL", "PREFIXED"]),
    st.sampled_from(["TOPIC", "GROUP", "TRANSACTIONAL_ID"]),
    principal=st.sampled_from(["User:app", "User:other", "User:*"]),
    operation=st.sampled_from(["READ", "ALL"]),
    permission_type=st.sampled_from(["ALLOW", "DENY"]),
)


@st.composite
def _clusters(draw):
    has_authorizer, users = draw(st.booleans()), draw(st.sets(st.sampled_from(["app", "other"])))
    found = moves.cluster(
        *draw(st.lists(_ACLS, max_size=4 * has_authorizer)), users=users, has_authorizer=has_authorizer
    )
    found = found._replace(quotas=Known(draw(st.frozensets(st.just(("user=app", "producer_byte_rate"))))))
    return found._replace(
        **dict.fromkeys(draw(st.sets(st.sampled_from(found._fields), max_size=1)), Known(error="No."))
    )


_NAMES = st.sets(st.sampled_from(["orders", "other"]))
_FACTS = st.builds(
    moves.facts,
    source=_clusters(),
    target=_clusters(),
    listed=st.builds(moves.source_topics, expected=_NAMES, passed_over=_NAMES),
    copied_groups=st.lists(
        st.sampled_from([AffectedGroup("a", True, 3), AffectedGroup("b", True, 0, 1.0, True, 70)]), unique=True
    ),
)


def _findings(command, facts):
    return judge(*(known for known in facts if type(known) in GATHERED[command]))


def _problems(findings):
    return {finding.code: finding for finding in one_for_each_code(findings) if finding.severity > Severity.OK}


@settings(max_examples=500, deadline=None)
@given(_FACTS, _NAMES, _NAMES)
def test_readiness_has_each_finding_of_a_switchover_and_is_not_ready_if_that_refuses(facts, groups, ids):
    *others, access = facts
    readiness = _problems(_findings("link readiness", facts))
    # The gateways add the names of groups and transactional ids.
    used = {"GROUP": {name: name for name in groups}, "TRANSACTIONAL_ID": {name: name for name in ids}}
    shown = for_switchover(_findings("switchover", [*others, replace(access, names={**access.names, **used})]))
    original = {name: code for code, name in SWITCHOVER_CODES.items()}
    for finding in shown:
        if finding.code == NOT_COMPARED:
            assert any(finding.text == readiness[code].text for code in SWITCHOVER_CODES.keys() & readiness.keys())
        else:
            same = readiness[original.get(finding.code, finding.code)]
            assert same.severity >= finding.severity
            assert set(same.subject) >= set(finding.subject)
    lacks_user = "USERS" in readiness and readiness["USERS"].severity is Severity.ERROR
    assert any(map(refuses, shown)) == lacks_user


@settings(max_examples=100, deadline=None)
@given(_FACTS)
def test_rules_yield_only_the_codes_that_the_manual_lists(facts):
    for known in facts:
        for rule in (rule for rule in RULES if rule.kind is type(known)):
            assert {finding.code for finding in rule.judge(known)} <= set(rule.codes)


def test_each_rule_has_a_command_and_a_description():
    assert {rule.kind for rule in RULES} == {kind for kinds in GATHERED.values() for kind in kinds}
    assert [rule.judge for rule in RULES if not rule.judge.__doc__] == []
