"""For any configuration of a schema, apply does what the plan says, and neither the next plan nor a refresh finds a change.

The same is true after the object was found by a search and imported with its generated configuration.

Terraform's calls go to the real provider, whose calls go to an engine in memory.
`tests.support.terraform_core` contains Terraform's own checks. Values that are unknown in the plan
become known in the apply, like values of other resources.
"""

from collections import Counter
from collections.abc import Iterator

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from clusterlink_proto import follow, v1
from clusterlink_proto.generated import tfplugin6_pb2 as pb
from clusterlink_proto.operations.table import Verb
from clusterlink_provider.framework.cty import UNKNOWN
from clusterlink_provider.resources import activity, equal_warnings
from clusterlink_provider.resources.actions import running
from clusterlink_provider.resources.link import destroy_plan
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.support.fake_engine import FakeEngine
from tests.support.fake_routes import FakeRoutes
from tests.support.provider_calls import ProviderCalls
from tests.support.sequences import mend_link, mend_mirror_topic, sequences
from tests.support.terraform_core import Object, Stored, TerraformCore

pytestmark = pytest.mark.change


_PROVIDER = ProviderCalls(ClusterlinkProvider({}))
_LINK = TerraformCore(_PROVIDER, "clusterlink_link", "")
_MIRROR_TOPIC = TerraformCore(_PROVIDER, "clusterlink_mirror_topic", "")
_ROUTE = TerraformCore(_PROVIDER, "clusterlink_route", "")

_EXAMPLES = pytest.mark.parametrize("examples", [75, pytest.param(1000, marks=pytest.mark.nightly)])


@pytest.fixture(scope="module")
def engine() -> Iterator[FakeEngine]:
    engine = FakeEngine().start()
    yield engine
    engine.stop()


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(follow, "_LOOK_SECONDS", 0)
    monkeypatch.setattr(running, "_LOOK_SECONDS", 0)
    # Only one call runs at a time here, so none has to wait for others.
    monkeypatch.setattr(equal_warnings, "_IDLE_SECONDS", 0)
    monkeypatch.setattr(destroy_plan, "_IDLE_SECONDS", 0)
    monkeypatch.setattr(activity, "_LOOK_SECONDS", 0)


class _Run:
    """A resource in Terraform whose configuration changes. It counts the actions."""

    def __init__(self, core: TerraformCore, engine: FakeEngine, counts: Counter[str]) -> None:
        self.core, self.counts, self.stored = core, counts, Stored()
        core._endpoint = engine.endpoint

    def change_to(self, config: Object | None, seen_at_plan: Object | None) -> None:
        """Plan with unknown values, apply with known ones, and plan again."""
        if config is not None and self._refused(self.core.validate(config)):
            self.counts["not valid"] += 1
            return
        self.core.returns_plans = not self.core.returns_plans  # a newer and an older Terraform take turns
        plan = self.core.plan(self.stored, seen_at_plan)
        self.counts[plan.action] += 1
        if plan.action == "error":
            self._refused(plan.diagnostics)
            return
        self.stored, diagnostics = self.core.apply(plan, config)
        if self._refused(diagnostics):
            self.counts["refused by apply"] += 1
            return
        self.core.begin_walk()
        assert self.core.refresh(self.stored)[0] == self.stored, "`plan -refresh-only` would exit with 2"
        again = self.core.plan(self.stored, config)
        assert again.action == "no-op", (again.action, again.prior.value, again.planned, config)
        self._import_again()

    def _import_again(self) -> None:
        """Find everything, and import it into an empty state with its generated configuration."""
        for found, config in self.core.search():
            assert not self._refused(self.core.validate(config)), config
            plan = self.core.plan_change(found, config)
            assert plan.action == "no-op", (plan.action, plan.prior.value, plan.planned, config, plan.diagnostics)
            self.counts["imported"] += 1

    def unprotect(self, stored: dict) -> None:
        """Check that deletion protection refuses a destroy, and lift it."""
        if self.stored.value is not None and self.stored.value["deletion_protection"]:
            assert self.core.plan(self.stored, None).action == "error"
            stored[self.stored.value["name"]].deletion_protection = False

    @staticmethod
    def _refused(diagnostics: list[pb.Diagnostic]) -> bool:
        errors = [item for item in diagnostics if item.severity == pb.Diagnostic.ERROR]
        text = " ".join(f"{item.summary}: {item.detail}" for item in errors)
        assert "bug" not in text, text
        assert "Traceback" not in text, text
        return bool(errors)


def _check_counts(counts: Counter[str], *, least: int) -> None:
    """Check that the generator creates enough valid configurations."""
    for action in ("create", "update", "replace", "delete", "imported"):
        assert counts[action] >= least, counts


@_EXAMPLES
def test_links(engine: FakeEngine, examples: int) -> None:
    counts: Counter[str] = Counter()

    @settings(
        max_examples=2 * examples, derandomize=examples < 100, deadline=None, suppress_health_check=list(HealthCheck)
    )
    @given(sequences(_LINK, mend_link), st.booleans(), st.booleans())
    def run(configs: list[tuple[Object, Object]], has_mirror_topic: bool, fails_over: bool) -> None:
        engine.links.clear()
        engine.topics.clear()
        engine.tokens.clear()
        resource = _Run(_LINK, engine, counts)
        wish = {"on_destroy": "FAILOVER"} if fails_over else {}
        for config, seen in configs:
            resource.change_to(config | wish, seen | wish)
        resource.unprotect(engine.links)
        value = resource.stored.value
        if has_mirror_topic and value is not None:
            active = v1.MIRROR_TOPIC_STATE_ACTIVE
            engine.topics["left"] = v1.MirrorTopic(name="left", link=value["name"], source_topic="left", state=active)
            resource.change_to(None, None)
            is_failed_over = value["on_destroy"] == "FAILOVER"
            assert (resource.stored.value is None) == is_failed_over
            if is_failed_over:
                counts["failed over"] += 1
                assert engine.topics["left"].state == v1.MIRROR_TOPIC_STATE_STOPPED
                assert engine.topics["left"].stop == v1.MIRROR_TOPIC_STOP_FAILOVER
            else:
                assert engine.topics.pop("left").state == active
        resource.change_to(None, None)
        assert resource.stored.value is None
        assert engine.links == {}

    run()
    _check_counts(counts, least=10)
    assert counts["failed over"] >= 1, counts


@_EXAMPLES
def test_mirror_topics(engine: FakeEngine, examples: int) -> None:
    counts: Counter[str] = Counter()

    @settings(max_examples=examples, derandomize=examples < 100, deadline=None, suppress_health_check=list(HealthCheck))
    @given(sequences(_MIRROR_TOPIC, mend_mirror_topic), st.integers(1, 3), st.booleans())
    def run(configs: list[tuple[Object, Object]], fails_before: int, is_rebuilt: bool) -> None:
        engine.topics.clear()
        engine.tokens.clear()
        engine.links.clear()
        engine.plain_topics.clear()  # Otherwise the topics that earlier examples promoted block all later ones.
        engine.source_topics.update(orders=3, payments=1)
        for name, prefix in (("plain", ""), ("prefixed", "p.")):
            engine.links[name] = v1.Link(name=name, topic_prefix=prefix, mode=v1.LINK_MODE_DESTINATION)
        engine.changes.clear()
        resource = _Run(_MIRROR_TOPIC, engine, counts)
        for number, (config, seen) in enumerate(configs):
            live = [topic for topic in engine.topics.values() if topic.state != v1.MIRROR_TOPIC_STATE_STOPPED]
            if number == fails_before and live:
                counts["failed"] += 1
                engine.fail_mirror_topic(live[0].name)
                if is_rebuilt:
                    wish = {"on_failed": "REBUILD", "status": None}
                    config, seen = config | wish, seen | wish
            resource.change_to(config, seen)
        counts["rebuilt"] += engine.count(Verb.REBUILD)
        resource.unprotect(engine.topics)
        value = resource.stored.value
        if (
            value is not None
            and value["status"] in {"PROMOTED", "FAILED_OVER"}
            and value["on_destroy"] == "DELETE_TOPIC"
        ):
            resource.change_to(None, None)
            assert resource.stored.value is not None  # the engine does not delete a normal topic
            return
        resource.change_to(None, None)
        assert resource.stored.value is None
        assert engine.topics == {}

    run()
    _check_counts(counts, least=5)
    assert counts["failed"] > counts["rebuilt"] >= 1, counts


@_EXAMPLES
def test_routes(fake_engine: FakeEngine, examples: int) -> None:
    counts: Counter[str] = Counter()
    routes = FakeRoutes(fake_engine)
    fake_engine.links["plain"] = v1.Link(name="plain", mode=v1.LINK_MODE_BIDIRECTIONAL)
    fake_engine.topics.update({name: v1.MirrorTopic(name=name) for name in ("orders", "payments")})
    results = st.sampled_from([v1.SWITCHOVER_RESULT_COMPLETED, v1.SWITCHOVER_RESULT_ROLLED_BACK])

    @settings(
        max_examples=3 * examples, derandomize=examples < 100, deadline=None, suppress_health_check=list(HealthCheck)
    )
    @given(sequences(_ROUTE, dict), results)
    def run(configs: list[tuple[Object, Object]], result: v1.SwitchoverResult.ValueType) -> None:
        routes.outcome = v1.Switchover(result=result)
        resource = _Run(_ROUTE, fake_engine, counts)
        first = configs[0][0] | {"active": None}  # A new route cannot switch over.
        for config, seen in ((first, first), *configs):
            resource.change_to(config, seen)
            # The state is true without a refresh, also after an error.
            assert resource.core.refresh(resource.stored)[0].value == resource.stored.value
        counts[v1.SwitchoverResult.Name(result)] += any(route.switchover.attempt for route in routes.routes.values())
        resource.change_to(None, None)
        assert (resource.stored.value, routes.routes) == (None, {})

    run()
    _check_counts(counts, least=5)
    assert counts["SWITCHOVER_RESULT_COMPLETED"], counts
    assert counts["SWITCHOVER_RESULT_ROLLED_BACK"], counts


@pytest.mark.parametrize("unknown", [("status",), ("on_failed",), ("status", "on_failed")])
def test_rebuild_may_depend_on_unknown_values(engine: FakeEngine, unknown: tuple[str, ...]) -> None:
    """Until apply, the partitions are unknown too."""
    for left in (engine.topics, engine.links, engine.calls, engine.tokens, engine.plain_topics):
        left.clear()
    engine.source_topics.update(orders=3)
    engine.links["plain"] = v1.Link(name="plain", mode=v1.LINK_MODE_DESTINATION)
    resource = _Run(_MIRROR_TOPIC, engine, Counter())
    config: Object = dict.fromkeys(_MIRROR_TOPIC.attributes)
    config |= {"link": "plain", "source_topic": "orders"}
    resource.change_to(config, config)
    engine.fail_mirror_topic("orders")
    wish = config | {"status": "ACTIVE", "on_failed": "REBUILD"}
    resource.change_to(wish, wish | dict.fromkeys(unknown, UNKNOWN))
    assert resource.counts["update"] == 1
    assert engine.count(Verb.REBUILD)
    assert resource.stored.value is not None
    assert resource.stored.value["status"] == "ACTIVE"
