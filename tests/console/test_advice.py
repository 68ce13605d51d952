"""The console, the command line and a Terraform plan display the same advice, which is the engine's."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import pytest
from selenium.webdriver.common.by import By

from clusterlink_engine.api.convert_problems import add_advice
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.model.states import LOST_AT_SOURCE, ONLY_COPY, MirrorError
from clusterlink_proto import v1
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.console.responses import LINK, showing, status_of
from tests.support import aging, commands, produce, topics
from tests.support.browser import Browser
from tests.support.engine import EngineProcess
from tests.support.fake_engine import FakeEngine
from tests.support.provider_calls import ProviderCalls
from tests.support.terraform_core import Stored, TerraformCore
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly


class _EngineWithStatus(FakeEngine):
    """Engine in memory whose status has the problems of its mirror topics."""

    def _methods(self, *names: str) -> dict[str, Callable[..., Any]]:
        return super()._methods(*names, *(["GetStatus"] if "GetEngine" in names else []))

    def _get_status(self, _request: object = None) -> v1.Status:
        status = status_of([LINK], [topic.problem for topic in self.topics.values() if topic.HasField("problem")])
        status.engine.version = self.version
        status.causes.extend(status.problems)
        status.cause_count = len(status.causes)
        return status


@pytest.fixture
def fake() -> Iterator[_EngineWithStatus]:
    engine = _EngineWithStatus()
    engine.start()
    engine.links["dr"] = v1.Link(name="dr")
    engine.create_source_topic("orders")
    yield engine
    engine.stop()


def _managed(endpoint: str, source_topic: str) -> Callable[..., str]:
    """Create a mirror topic with Terraform, and return a function that returns the messages of a plan."""
    core = TerraformCore(ProviderCalls(ClusterlinkProvider({})), "clusterlink_mirror_topic", endpoint)
    config = dict.fromkeys(core.attributes) | {"link": "dr", "source_topic": source_topic}
    stored, diagnostics = core.apply(core.plan(Stored(), config), config)
    assert not diagnostics

    def plan(**changes: Any) -> str:
        return " ".join(f"{one.summary}: {one.detail}" for one in core.plan(stored, config | changes).diagnostics)

    return plan


def _controls(browser: Browser) -> list[str]:
    """Return the visible buttons and links for commands, in their order."""
    found = browser.driver.find_elements(By.CSS_SELECTOR, ".verdict .actions > *, .problem .actions > *")
    return [one.text.replace("\N{NO-BREAK SPACE}", " ").removesuffix(" …") for one in found]


def _check_text(text: str, problem: v1.Problem, ways: Sequence[str]) -> None:
    """Check that a text has the engine's help, and the ways out in the engine's order."""
    text = " ".join(text.split())
    assert problem.help
    assert problem.help in text
    places = [text.index(way) for way in ways]
    assert places
    assert places == sorted(places)
    assert ("may have the only copy" in text) is (problem.code == "MAY_BE_ONLY_COPY")
    assert not any(way in text for way in ("mirror rebuild", 'on_failed = "RE', "--differences keep", "Rebuild …"))


def _check_clients(problem: v1.Problem, status: str, described: str, plan: Callable[..., str]) -> None:
    _check_text(status, problem, [one.command for one in problem.actions])
    _check_text(described, problem, [one.command for one in problem.actions if one.code != "DESCRIBE"])
    _check_text(plan(), problem, [one.terraform or one.command for one in problem.actions])
    assert ("will be rebuilt" in plan(on_failed="REBUILD")) is (problem.code != "MAY_BE_ONLY_COPY")


def _check_console(browser: Browser, address: str, problem: v1.Problem) -> None:
    topic_page = f"/#/links/dr/topics/{problem.name}"
    for page in ("", topic_page):
        browser.open(address + page)
        browser.wait_for(problem.title)
        labels = [one.label for one in problem.actions if (page, one.code) != (topic_page, "DESCRIBE")]
        wait_until(lambda labels=labels: _controls(browser) == labels, f"the actions {labels}")  # type: ignore[misc]
        browser.click("On the command line")
        _check_text(browser.text, problem, [one.command for one in problem.actions])


@pytest.mark.parametrize("error", MirrorError)
async def test_all_clients_give_the_same_advice(
    fake: _EngineWithStatus,
    browser: Browser,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    error: MirrorError,
) -> None:
    monkeypatch.setenv("CLUSTERLINK_ENDPOINT", fake.endpoint)
    plan = _managed(fake.endpoint, "orders")
    fake.fail_mirror_topic("orders", error)
    problem = fake.topics["orders"].problem
    assert (problem.code == "MAY_BE_ONLY_COPY") is (error in LOST_AT_SOURCE)
    assert problem.actions[0].code == "REPAIR"

    assert commands.run("status", "--verbose") == 1
    status = capsys.readouterr().out
    assert commands.run("mirror", "describe", "orders") == 0
    _check_clients(problem, status, capsys.readouterr().out, plan)
    async with showing(GetStatus=fake._get_status(), GetMirrorTopic=fake.topics["orders"]) as web:
        await asyncio.to_thread(_check_console, browser, web.server.address, problem)
        await asyncio.to_thread(browser.open, "about:blank")


def test_no_client_offers_to_rebuild_the_only_copy(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: Callable[..., EngineProcess],
    topic_name: str,
    browser: Browser,
) -> None:
    source, engine = source_cluster.bootstrap_servers, start_engine()
    topics.create(source, topic_name)
    produce.write(source, topic_name, produce.varied(40))
    engine.create_link("dr", source, config={"cluster.link.retry.timeout.ms": "500", "metadata.max.age.ms": "200"})
    plan = _managed(engine.endpoint, topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    topics.delete(source, topic_name)
    topics.create(source, topic_name)
    wait_until(lambda: engine.mirror(topic_name).problem.code == "MAY_BE_ONLY_COPY", "the failure")
    wait_until(
        lambda: "Fail over if the source" in engine.run("status", "--verbose", code=1).stdout,
        "the status to show the failure",
    )

    problem = engine.mirror(topic_name).problem
    assert [one.code for one in problem.actions] == ["REPAIR", "FAILOVER"]
    status, described = engine.run("status", "--verbose", code=1), engine.run("mirror", "describe", topic_name)
    _check_clients(problem, status.stdout, described.stdout, plan)
    _check_console(browser, engine.http_address, problem)

    # An operator who looks for the rebuild learns what it costs.
    browser.click("Other commands")
    browser.click("Rebuild …")
    browser.wait_for("and get only what its source has now")
    dialog = browser.driver.find_element(By.ID, "dialog").text
    assert ONLY_COPY in dialog
    assert "copied again" not in dialog
    browser.click("Cancel")
    browser.click("Fail over …")
    browser.click("Fail over 1 mirror topic")
    wait_until(lambda: engine.state(topic_name) == "STOPPED", "the failover")
    assert topics.log_ends(destination_cluster.bootstrap_servers, topic_name)[0] >= aging.LOG_END + 40


@pytest.mark.parametrize(
    ("code", "title", "offered"),
    [
        ("SOURCE_DOWN", "The source of dr does not respond", ["Check the link", "Fail over all"]),
        (
            "SOURCE_PARTLY_DOWN",
            "Some partitions of the source of dr cannot be read",
            ["Show the mirror topics", "Check the link"],
        ),
        ("MIRROR_CLUSTER_DOWN", "The cluster with the mirrors of dr does not respond", ["Check the link"]),
        ("LINK_FAILED", "The link dr has failed", ["Check the link"]),
        ("FORMER_SOURCE_DOWN", "The former source of dr does not respond", ["Check the link", "Pause the link"]),
    ],
)
async def test_only_a_silent_source_is_a_reason_to_fail_over(
    browser: Browser, code: str, title: str, offered: list[str]
) -> None:
    problem = v1.Problem(code=code, severity=v1.SEVERITY_SILENT, kind="link", name="dr", link="dr", reason="Why.")
    add_advice(problem)
    async with showing(GetStatus=status_of([LINK], [problem])) as web:
        await asyncio.to_thread(browser.open, web.server.address)
        await asyncio.to_thread(browser.wait_for, title)
        assert await asyncio.to_thread(_controls, browser) == offered
        await asyncio.to_thread(browser.open, "about:blank")


async def test_an_action_without_a_button_shows_its_command(browser: Browser) -> None:
    action = v1.Advice(code="NEW", label="Tidy", effect="tidies up", command="clusterlink tidy")
    problem = v1.Problem(code="NEW", kind="engine", title="Something new", actions=[action])
    async with showing(GetStatus=status_of([LINK], [problem])) as web:
        await asyncio.to_thread(browser.open, web.server.address)
        await asyncio.to_thread(browser.wait_for, "Tidy: tidies up.\nclusterlink tidy")
        await asyncio.to_thread(browser.open, "about:blank")
