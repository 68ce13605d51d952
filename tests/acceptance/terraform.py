"""The real `terraform` binary in its own directory, without network and without the user's configuration.

The tests also run with newer versions, and with OpenTofu if there is no `terraform`, or if that is a
link to `tofu`. `step` runs the cycle that every provider must pass: plan, apply, and a second plan without changes.
"""

import difflib
import functools
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from clusterlink_engine.devkit import terraform
from clusterlink_provider.install import launcher
from tests.support import programs

_TIMEOUT_SECONDS = 180
_HEADER = """
terraform {
  required_providers {
    clusterlink = {
      source  = "clusterlink/clusterlink"
      version = "0.6.0"
    }
  }
}
"""


class Program(NamedTuple):
    """The program under test.

    Attributes:
        path: Path of `terraform` or `tofu`.
        is_opentofu: Whether it is OpenTofu.
        version: Major, minor and patch version.
    """

    path: str
    is_opentofu: bool
    version: tuple[int, int, int]

    @property
    def registry(self) -> str:
        """Host to which `clusterlink/clusterlink` refers."""
        return launcher.HOSTS[self.is_opentofu]


@functools.cache
def describe(path: str) -> Program:
    """Return what a path of `terraform` or `tofu` is."""
    environment = {**os.environ, "CHECKPOINT_DISABLE": "1", "TF_CLI_CONFIG_FILE": os.devnull}
    output = subprocess.run([path, "version"], check=True, capture_output=True, text=True, env=environment).stdout
    found = re.search(r"^(Terraform|OpenTofu) v(\d+)\.(\d+)\.(\d+)", output, re.MULTILINE)
    assert found is not None, output
    major, minor, patch = map(int, found.groups()[1:])
    return Program(path, found[1] == "OpenTofu", (major, minor, patch))


def program() -> Program:
    """Return the program that the tests run."""
    path = terraform.find()
    assert path is not None, "neither terraform nor tofu is on the PATH; run the tests with make, which gets one"
    return describe(path)


def find_binary(least: tuple[int, int]) -> str:
    """Return a Terraform of at least this version, from CLUSTERLINK_TEST_TERRAFORM, the path or `make test-tools`."""
    others = filter(shutil.which, os.environ.get("CLUSTERLINK_TEST_TERRAFORM", "").split(os.pathsep))
    known = [*map(describe, others), program()]
    suitable = [found.path for found in known if not found.is_opentofu and found.version >= least]
    return suitable[0] if suitable else programs.require("terraform-with-actions")


def tells_apply_from_plan() -> bool:
    """Return whether the program tells the provider that a plan belongs to an apply, as Terraform does since 1.16."""
    found = program()
    return not found.is_opentofu and found.version >= (1, 16, 0)


def require_generated_configuration() -> None:
    """Skip a test in versions that cannot generate configuration for a provider outside of `hashicorp/`.

    See https://github.com/hashicorp/terraform/issues/39144.
    """
    found = program()
    if not found.is_opentofu and (1, 16, 0) <= found.version < (1, 16, 3):
        pytest.skip("not applicable: Terraform 1.16.0 to 1.16.2 look for the provider in the wrong namespace")


def install_provider(root: Path, python: str = sys.executable) -> None:
    """Install the provider into a filesystem mirror, as users do with --dir."""
    command = [python, "-m", "clusterlink_provider", "install", "--dir", str(root)]
    home = root.parent / "untouched-home"
    environment = {**os.environ, "HOME": str(home), "XDG_DATA_HOME": str(home / "data")}
    subprocess.run(command, check=True, capture_output=True, env=environment, timeout=_TIMEOUT_SECONDS)
    assert not home.exists(), "install --dir touched the home directory"


@dataclass
class Run:
    """The result of a command, read from Terraform's JSON output."""

    command: Sequence[str]
    code: int
    output: str
    events: list[dict[str, Any]] = field(default_factory=list)

    def diagnostics(self, severity: str = "error") -> list[dict[str, Any]]:
        found = [event["diagnostic"] for event in self.events if event.get("type") == "diagnostic"]
        return [item for item in found if item["severity"] == severity]

    def error(self, *words: str) -> dict[str, Any]:
        """Return the only error that contains all these words."""
        errors = self.diagnostics()
        found = [item for item in errors if all(word in f"{item['summary']} {item.get('detail')}" for word in words)]
        assert len(found) == 1, f"expected one error with {words}, got {errors or self.output}"
        text = f"{found[0]['summary']} {found[0].get('detail')}"
        assert "Traceback" not in text
        assert "bug in the provider" not in text
        return found[0]

    @property
    def actions(self) -> dict[str, str]:
        """Planned actions by address, without no-ops."""
        changes = [event["change"] for event in self.events if event.get("type") == "planned_change"]
        return {change["resource"]["addr"]: change["action"] for change in changes if change["action"] != "noop"}


def blamed(diagnostic: Mapping[str, Any]) -> str:
    """Return the first line of the configuration to which a diagnostic points. Terraform 1.15 shows all lines."""
    return str((diagnostic.get("snippet") or {}).get("code", "")).strip().partition("\n")[0]


class Terraform:
    """A working directory with one configuration."""

    def __init__(self, directory: Path, plugins: Path, endpoint: str, reattach: str = "", binary: str = "") -> None:
        self.binary = binary or program().path
        self.directory = directory
        self.endpoint = endpoint
        self.provider_settings = ""
        home = directory / "home"
        home.mkdir(parents=True)
        settings = directory / "terraform.rc"
        settings.write_text(
            f'disable_checkpoint = true\nprovider_installation {{\n  filesystem_mirror {{\n    path = "{plugins}"\n  }}\n}}\n'
        )
        kept = {name: value for name, value in os.environ.items() if not name.startswith(("TF_", "CLUSTERLINK_"))}
        self.environment = {
            **kept,
            "HOME": str(home),
            "TF_CLI_CONFIG_FILE": str(settings),
            "TF_IN_AUTOMATION": "1",
            "CHECKPOINT_DISABLE": "1",
            "GOGC": "800",  # Short commands then collect no garbage.
            # A proxy must not be used for the loopback interface.
            "http_proxy": "http://127.0.0.1:9",
        }
        if reattach:
            self.environment["TF_REATTACH_PROVIDERS"] = reattach

    def write(self, config: str, *, provider: str | None = None) -> None:
        """Replace the configuration."""
        usual = f'provider "clusterlink" {{\n  endpoint = "{self.endpoint}"\n{self.provider_settings}}}\n'
        block = usual if provider is None else provider
        (self.directory / "main.tf").write_text(_HEADER + block + config)
        if not (self.directory / ".terraform").exists():
            result = self.run("init", "-no-color", check=False)
            assert result.code == 0, result.output

    def start(self, *arguments: str) -> "subprocess.Popen[str]":
        """Start terraform in its own process group."""
        return subprocess.Popen(
            [self.binary, *arguments],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def finish(self, process: "subprocess.Popen[str]", arguments: Sequence[str] = ()) -> Run:
        """Wait for terraform and parse its output."""
        try:
            output, _ = process.communicate(timeout=_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            output, _ = process.communicate()
            raise AssertionError(f"terraform {arguments} did not end: {output}") from None
        events = [json.loads(line) for line in output.splitlines() if line.startswith('{"@level"')]
        return Run(arguments, process.returncode, output, events)

    def run(self, *arguments: str, check: bool = True) -> Run:
        """Run terraform until it ends."""
        result = self.finish(self.start(*arguments), arguments)
        if check:
            assert result.code == 0, f"terraform {' '.join(arguments)} failed:\n{result.output}"
        return result

    def validate(self) -> list[dict[str, Any]]:
        """Validate the configuration and return the errors."""
        output = self.run("validate", "-json", check=False).output
        return [item for item in json.loads(output)["diagnostics"] if item["severity"] == "error"]

    def plan(self, *arguments: str) -> Run:
        """Plan. The exit code is 0 for no changes, 2 for changes, and 1 for an error."""
        return self.run("plan", "-json", "-detailed-exitcode", "-input=false", *arguments, check=False)

    def apply(self, *arguments: str, check: bool = True) -> Run:
        """Apply without confirmation."""
        return self.run("apply", "-json", "-auto-approve", "-input=false", *arguments, check=check)

    def refresh(self, *arguments: str) -> None:
        """Store the present values of attributes that change by themselves, such as `observed_status`."""
        self.apply("-refresh-only", *arguments)

    def step(self, config: str, expect: Mapping[str, str]) -> Run:
        """Apply a configuration.

        The plan must have these actions, and the plan afterwards must have none.
        """
        self.write(config)
        applied = self.apply()
        assert applied.actions == dict(expect), applied.output
        self.expect_no_changes()
        return applied

    def expect_no_changes(self) -> None:
        """Plan as in CI, and check that there are no changes."""
        result = self.plan()
        assert result.code == 0, f"the second plan is not empty: {result.actions}\n{result.output}"

    def expect_no_drift(self, *arguments: str) -> None:
        """Run both forms of a drift check."""
        for form in ((), ("-refresh-only",)):
            result = self.plan(*form, *arguments)
            assert result.code == 0, (
                f"terraform plan {' '.join(form)} finds drift:\n{self._refreshed() or result.output}"
            )

    def _refreshed(self) -> str:
        """Return what a refresh changes in the state. Terraform shows no changes of its hidden parts."""
        file = self.directory / "terraform.tfstate"
        before = json.dumps(json.loads(file.read_text()), indent=1).splitlines()
        self.apply("-refresh-only", check=False)
        after = json.dumps(json.loads(file.read_text()), indent=1).splitlines()
        return "\n".join(difflib.unified_diff(before, after, lineterm=""))

    def replace_paths(self, address: str) -> list[list[str]]:
        """Return the attributes that force a replacement in a new plan."""
        self.run("plan", "-out=check.tfplan", "-input=false")
        plan = json.loads(self.run("show", "-json", "check.tfplan").output)
        found = [change["change"] for change in plan["resource_changes"] if change["address"] == address]
        paths: list[list[str]] = found[0].get("replace_paths", [])
        return paths

    @property
    def state(self) -> dict[str, dict[str, Any]]:
        """Attributes of each resource in the state, by address."""
        path = self.directory / "terraform.tfstate"
        if not path.exists() or not path.stat().st_size:  # locked, but never written
            return {}
        found = {}
        for resource in json.loads(path.read_text())["resources"]:
            for instance in resource["instances"]:
                key = f"[{json.dumps(instance['index_key'])}]" if "index_key" in instance else ""
                status = {"tainted": True} if instance.get("status") == "tainted" else {}
                mode = "data." if resource["mode"] == "data" else ""
                address = f"{mode}{resource['type']}.{resource['name']}{key}"
                found[address] = {**instance["attributes"], **status}
        return found

    def destroy(self) -> None:
        """Destroy everything, and check that the state is empty."""
        self.run("destroy", "-json", "-auto-approve", "-input=false")
        assert self.state == {}
