"""Every message of plan and apply is printed as in messages.md, which a reviewer can read."""

import ast
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import clusterlink_provider
from clusterlink_provider import engine_client
from clusterlink_provider.resources import provider as provider_module
from tests.acceptance import printed
from tests.acceptance.message_scenes import SCENES
from tests.acceptance.printed import Scene
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Terraform
from tests.support.fake_engine import FakeEngine
from tests.support.points import in_part

pytestmark = pytest.mark.change


_REWRITE = os.environ.get("CLUSTERLINK_TEST_REWRITE_MESSAGES")

# Messages that these tests cannot produce, with the reason.
NOT_PRINTED = {
    "Write-only attribute not supported": "only with Terraform 1.10 and older; see test_server.py",
    "Incomplete result": "only after a bug; see test_server.py",
    "Unexpected error in the provider": "only after a bug; see test_server.py",
    "Value does not match the schema": "Terraform never sends such a value; see test_server.py",
    "Cannot move between types": "Terraform 1.11 prints its own error; see test_server.py",
    " from a newer provider": "Terraform 1.11 prints its own error; see test_server.py",
    "Identity does not match": "Terraform 1.11 has no identities; see test_server.py",
    "Identity of another cluster": "Terraform 1.11 has no identities; see test_server.py",
    "import by identity": "Terraform 1.11 has no identities; see test_server.py",
    "This provider has no ": "Terraform only uses types of the schema",
    "Object is destroyed and created again": "the place depends on the order of planning; see test_changes_around_a_plan.py",
    "Switchover was not started": "only after an interrupt at the right moment; see test_route_resource.py",
    "Link cannot be destroyed": "only if Terraform has started the provider; see test_many_resources.py",
    "Mirror topic was not failed over": "only if the engine refuses between two calls of a destroy",
    "Link is not the one in the state": "only with the state of an earlier provider; see test_states.py",
    "Automatic mirror topic is taken over": "has the text of the real engine; see test_problems.py",
    " needs attention": "has the text of the real engine; see test_problems.py",
    "Mirror topic cannot be created yet": "has the text of the real engine; see test_source_wait.py for the wait",
    "Objects that Terraform manages already": "Terraform 1.11 has no `terraform query`",
    "Not all objects are listed": "Terraform 1.11 has no `terraform query`; see test_server.py",
}


@pytest.fixture(scope="module")
def impatient() -> Iterator[ResidentProvider]:
    """Run a provider with a short timeout for an engine that does not respond."""
    with pytest.MonkeyPatch.context() as patch, ResidentProvider() as resident:
        patch.setattr(provider_module, "_CONNECT_SECONDS", 0.5)
        patch.setattr(engine_client, "READ_SECONDS", 3.0)
        yield resident


# These scenarios always run with terraform. The last test checks the others only by their text.
_DEFAULT = ("Invalid link", "Invalid security settings of a link", "Invalid mirror topic")


@pytest.mark.parametrize("title", in_part(list(SCENES), *_DEFAULT))
def test_printed_as_in_the_file(
    title: str, tmp_path: Path, impatient: ResidentProvider, fake_engine: FakeEngine
) -> None:
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", fake_engine.endpoint, impatient.reattach)
    found = Scene(terraform, fake_engine)
    SCENES[title](found)
    for word in ("Traceback", "bug in the provider"):
        assert word not in found.text
    before = printed.sections()
    if _REWRITE:
        everything = before | {title: found.text}
        printed.write({name: everything[name] for name in SCENES if name in everything})
    else:
        assert found.text.strip() == before[title].strip()


def test_file_contains_only_current_scenarios() -> None:
    assert list(printed.sections()) == list(SCENES)


def _sites() -> Iterator[tuple[str, str, str]]:
    """Yield the messages in the source: place, and patterns for summary and detail."""
    for path in sorted(Path(clusterlink_provider.__file__).parent.rglob("*.py")):
        if path.parent.name == "actions" or path.match("route/failover.py"):
            continue  # Terraform 1.11 has no actions; see test_actions.py
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Attribute) or len(node.args) < 2:
                continue
            is_message = node.func.attr in {"error", "warning", "of"} and ast.unparse(node.func.value) != "_log"
            if is_message and path.name != "diagnostics.py":
                yield f"{path.name}:{node.lineno}", _pattern(node.args[0]), _pattern(node.args[1])


def _pattern(node: ast.expr) -> str:
    if isinstance(node, ast.Constant):
        return re.escape(_joined(str(node.value)))
    if isinstance(node, ast.JoinedStr):
        parts = [_joined(str(part.value)) if isinstance(part, ast.Constant) else None for part in node.values]
        return "".join(".*?" if part is None else re.escape(part) for part in parts)
    return ".+?"


def _joined(text: str) -> str:
    return re.sub(r"\s+", " ", text)


def test_every_message_of_the_source_is_in_the_file() -> None:
    text = "".join(printed.sections().values())
    there = [_joined(message).strip() for message in re.findall(r"```text\n(.*?)```", text, re.DOTALL)]
    missing = [
        f"{place}: {summary}"
        for place, summary, detail in _sites()
        if not any(re.match(f"(Error|Warning): {summary} .*{detail}", message) for message in there)
        and not any(re.escape(name) in f"{summary} {detail}" for name in NOT_PRINTED)
    ]
    assert missing == []
