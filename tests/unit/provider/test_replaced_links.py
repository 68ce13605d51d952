"""Links that `create_before_destroy` replaces at the limit, with the calls of old and new versions of Terraform."""

import json
from collections.abc import Iterator

import pytest

from clusterlink_proto import v1
from clusterlink_provider.framework.cty import SetValue
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.support.fake_engine import FakeEngine
from tests.support.provider_calls import ProviderCalls
from tests.support.terraform_core import Object, Stored, TerraformCore


@pytest.fixture
def engine() -> Iterator[FakeEngine]:
    engine = FakeEngine(max_links=1).start()
    yield engine
    engine.stop()


def _link(core: TerraformCore, name: str) -> Object:
    remote = core.attributes["remote_cluster"].nested
    assert remote is not None
    servers = {"bootstrap_servers": SetValue(["broker-1:9092"])}
    return {**dict.fromkeys(core.attributes), "name": name, "remote_cluster": {**dict.fromkeys(remote), **servers}}


@pytest.mark.parametrize("returns_plans", [False, True])
def test_replacement_at_the_limit(engine: FakeEngine, returns_plans: bool) -> None:
    provider = ProviderCalls(ClusterlinkProvider({}))
    core = TerraformCore(provider, "clusterlink_link", engine.endpoint, returns_plans=returns_plans)
    old, new = _link(core, "old"), _link(core, "new")
    stored, _ = core.apply(core.plan(Stored(), old), old)
    plan = core.plan(stored, new)
    assert plan.action == "replace"
    stored, messages = core.apply(plan, new, create_before_destroy=True)
    if not returns_plans:
        assert [message.summary for message in messages] == ["Too many cluster links"]
        assert set(engine.links) == {"old"}
        return
    assert messages == []
    assert set(engine.links) == {"new"}
    assert json.loads(stored.private).keys() == {"place"}, "the next replacement would be counted twice"
    assert core.plan(stored, new).action == "no-op"
    refused = core.plan(Stored(), _link(core, "other"))
    assert [message.summary for message in refused.diagnostics] == ["Too many cluster links"]


@pytest.mark.parametrize(
    ("is_managed", "warnings"),
    [(True, ["Link has mirror topics of another state"]), (False, ["Link has live mirror topics"])],
)
def test_destroy_says_who_has_created_the_mirror_topics_outside_its_state(
    engine: FakeEngine, is_managed: bool, warnings: list[str]
) -> None:
    core = TerraformCore(ProviderCalls(ClusterlinkProvider({})), "clusterlink_link", engine.endpoint)
    link = _link(core, "dr")
    stored, _ = core.apply(core.plan(Stored(), link), link)
    engine.topics["orders"] = v1.MirrorTopic(
        link="dr",
        name="orders",
        source_topic="orders",
        state=v1.MIRROR_TOPIC_STATE_ACTIVE,
        is_managed_by_terraform=is_managed,
    )
    assert [message.summary for message in core.plan(stored, None).diagnostics] == warnings
