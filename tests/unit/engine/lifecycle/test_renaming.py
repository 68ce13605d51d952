"""What a mirror topic with a name of the user's choice rules out."""

import pytest

from clusterlink_engine.base.errors import AlreadyExistsError, FailedPreconditionError, Side
from clusterlink_engine.checks.actions import Remedy, allowed
from clusterlink_engine.checks.facts.known import Known
from clusterlink_engine.checks.facts.link.resources import subjects_of
from clusterlink_engine.checks.facts.move import Failover, Topic
from clusterlink_engine.checks.finding import one_for_each_code
from clusterlink_engine.checks.permissions import Scope
from clusterlink_engine.checks.selection import judge
from clusterlink_engine.model import transition_table
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.link_scope import LinkScope
from clusterlink_engine.model.links import AclSync, LinkMode
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.renaming import check_acl_sync, check_new_mirror
from clusterlink_engine.model.specs import MirrorTopicSpec
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb
from tests.support.fake_advice import consequences_of
from tests.support.stored import LINK, mirror_topic

_WITH_ACLS = LINK.model_copy(update={"acl_sync": AclSync(enable=True)})
_BIDIRECTIONAL = LINK.model_copy(update={"mode": LinkMode.BIDIRECTIONAL})


def _copy(**fields):
    return mirror_topic("copy", source_topic="orders", renamed=True, **fields)


@pytest.mark.parametrize("phase", Phase)
@pytest.mark.parametrize("command", [Verb.REVERSE_AND_START, Verb.REVERSE_AND_PAUSE, Verb.RESTORE])
def test_the_direction_never_changes(command, phase):
    with pytest.raises(FailedPreconditionError, match='"copy" has another name than its source "orders"') as caught:
        transition_table.outcome(_copy(phase=phase), command)
    assert caught.value.reason == "MIRROR_TOPIC_RENAMED"


def test_no_failback_is_offered_or_promised():
    active = _copy(phase="ACTIVE")
    offered = allowed(LinkScope(_BIDIRECTIONAL, [active]), MirrorTopicState.ACTIVE, has_warnings=False, may_clear=False)
    assert Remedy.PROMOTE in offered
    assert Remedy.REVERSE not in offered
    facts = Failover(_BIDIRECTIONAL, [Topic(active, TopicLag(0, 1, 0, 1, 0))], failback_needs=Known([]))
    (finding,) = (one for one in one_for_each_code(judge(facts)) if one.code == "FAILBACK")
    assert (finding.severity.name, "than their sources: copy." in finding.text) == ("WARNING", True)


@pytest.mark.parametrize(
    ("names", "codes"), [(["copy"], {"NO_FAILBACK"}), (["copy", "orders"], {"NO_FAILBACK", "FAILBACK_NEEDS_MODE"})]
)
def test_the_preview_of_a_promote_names_what_has_no_failback(names, codes):
    mirrors = [v1.MirrorTopic(link="l", name=name, source_topic="orders") for name in names]
    request = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_PROMOTE)
    results = [v1.MirrorTopicResult(mirror_topic=mirror) for mirror in mirrors]
    found = consequences_of(request, results, {"l": v1.Link(name="l", mode=v1.LINK_MODE_DESTINATION)})
    assert {one.code for one in found if "FAILBACK" in one.code} == codes


def test_acl_sync_is_refused_in_either_order():
    with pytest.raises(FailedPreconditionError, match='"copy" would not get the ACLs of "orders"'):
        check_new_mirror(MirrorTopicSpec("l", "orders", "copy"), _WITH_ACLS, [])
    with pytest.raises(FailedPreconditionError, match="names of their sources: copy"):
        check_acl_sync(_WITH_ACLS, [mirror_topic(), _copy(phase="ACTIVE")])
    check_new_mirror(MirrorTopicSpec("l", "orders", "orders"), _WITH_ACLS, [])
    check_acl_sync(_WITH_ACLS, [mirror_topic(), _copy(phase="STOPPED")])
    check_acl_sync(LINK, [_copy(phase="ACTIVE")])


@pytest.mark.parametrize("name", ["", "third"])
def test_a_link_has_one_mirror_topic_for_a_source_topic(name):
    spec = MirrorTopicSpec("l", "orders", name)
    with pytest.raises(AlreadyExistsError, match="clusterlink mirror delete copy"):
        check_new_mirror(spec, LINK, [_copy(phase="STOPPED")])
    check_new_mirror(spec, LINK, [_copy(link="other")])


async def test_permissions_are_checked_for_names_that_mirror_topics_can_have():
    link = LINK.model_copy(update={"topic_prefix": "eu."})
    found = await subjects_of(link, {"orders": "copy", "new": "", "x" * 249: ""}, "_state", "_events", "_sets", None)
    assert found[Side.LOCAL, Scope.MIRROR_TOPICS].names == ("copy", "eu.new")
