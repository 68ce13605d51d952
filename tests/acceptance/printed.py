"""The messages that Terraform prints, and the file that contains all of them."""

import re
from dataclasses import dataclass
from pathlib import Path

from clusterlink_provider.install.launcher import HOSTS
from tests.acceptance.terraform import Terraform, program
from tests.support.fake_engine import FakeEngine

FILE = Path(__file__).with_name("messages.md")
_HEAD = """# All messages of the provider, as Terraform prints them

Reviewers can check here whether each message says what failed, where, and what to do next. `test_messages.py` compares this
file with the output of Terraform. After a change, run the test with `CLUSTERLINK_TEST_REWRITE_MESSAGES=1` and review the
difference. The test fails if a message in the source is missing here. It also lists the messages that the tested version of
Terraform cannot print.
"""
_START = re.compile(r"^(Error|Warning): ")
_SNIPPET = re.compile(r"^ +\d+: ")
# How often Terraform has had a warning depends on how often it plans, and so on its version.
_REPEATED = re.compile(r"^\(and .+ similar warnings? elsewhere\)$")
# Terraform prints these lines after or between messages.
_OTHER = re.compile(
    r"^(─|Plan:|Apply (complete|cancelled)|(Terraform|OpenTofu) (used|will|has|planned) |"
    r"Changes to |Success|No changes|Note: |\S+: [A-Z][a-z]+.*(\.\.\.|after|complete))"
)


def messages(output: str) -> list[str]:
    """Return the messages in the output of a command, sorted, because their order varies.

    Of several lines of the configuration, only the first is kept, because Terraform 1.15 shows more of them.
    """
    found: list[list[str]] = []
    inside = False
    for line in output.splitlines():
        if _START.match(line):
            inside = True
            found.append([""])
        elif _OTHER.match(line):
            inside = False
        if inside and not _REPEATED.match(line) and not (_SNIPPET.match(line) and _SNIPPET.match(found[-1][-1])):
            found[-1].append(line.rstrip())
    return sorted("\n".join(lines).strip() for lines in found)


@dataclass
class Scene:
    """A test scenario: an engine in memory, a configuration, and the messages that Terraform printed."""

    terraform: Terraform
    engine: FakeEngine
    text: str = ""

    def write(self, config: str, *, provider: str | None = None) -> None:
        """Replace the configuration."""
        self.terraform.write(config, provider=provider)

    def make(self, config: str) -> None:
        """Apply a configuration without recording messages."""
        self.write(config)
        self.terraform.apply()

    def show(self, *command: str) -> None:
        """Run a command and record its messages."""
        options = ["-input=false"] if command[0] in {"plan", "apply", "destroy", "import"} else []
        options += (
            ["-auto-approve"] if command[0] in {"apply", "destroy"} and not command[-1].endswith(".tfplan") else []
        )
        output = self.terraform.run(command[0], "-no-color", *options, *command[1:], check=False).output
        output = output.replace(self.engine.endpoint.removeprefix("127.0.0.1"), ":7171").replace(
            program().registry, HOSTS[0]
        )
        printed = messages(output)
        assert printed, output
        self.text += "".join(f"```text\n{message}\n```\n\n" for message in printed)


def sections() -> dict[str, str]:
    """Read the text below each heading of the file."""
    parts = FILE.read_text(encoding="utf-8").split("\n## ")[1:] if FILE.exists() else []
    return {part.partition("\n")[0]: part.partition("\n")[2].strip() + "\n" for part in parts}


def write(found: dict[str, str]) -> None:
    """Write the file."""
    text = "".join(f"\n## {title}\n\n{body.strip()}\n" for title, body in found.items())
    FILE.write_text(_HEAD + text, encoding="utf-8")
