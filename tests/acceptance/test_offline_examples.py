"""Examples that need no Kafka cluster: tests with a mocked provider, and a policy for plans."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.acceptance.terraform import Terraform, program
from tests.support import programs
from tests.support.fake_engine import FakeEngine

_EXAMPLES = Path(__file__).resolve().parents[2] / "examples" / "terraform"


def test_a_configuration_is_tested_with_a_mocked_provider(terraform_of_fake: Terraform) -> None:
    if program().is_opentofu:
        pytest.skip("not applicable: OpenTofu has no mock files")
    place = terraform_of_fake.directory
    shutil.copytree(_EXAMPLES / "testing", place, dirs_exist_ok=True)
    terraform_of_fake.run("init", "-no-color")
    assert "2 passed, 0 failed" in terraform_of_fake.run("test", "-no-color").output
    tests = place / "tests/mirroring.tftest.hcl"
    tests.write_text(tests.read_text().replace('"FAILED_OVER"', '"PROMOTED"'))
    assert "1 passed, 1 failed" in terraform_of_fake.run("test", "-no-color", check=False).output


def _link(name: str, remote: str, extra: str = "") -> str:
    return f"""
resource "clusterlink_link" "{name}" {{
  name           = "{name}"
  remote_cluster = {{ bootstrap_servers = ["broker-1:9093"]{remote} }}
  {extra}
}}
"""


@pytest.mark.parametrize(
    "command",
    [
        "conftest test --no-color --policy policy plan.json",
        "opa eval --fail-defined --format pretty --data policy --input plan.json data.main.deny[_]",
    ],
)
def test_the_policy_forbids_links_without_tls(
    terraform_of_fake: Terraform, fake_engine: FakeEngine, command: str
) -> None:
    programs.require(command.split()[0])
    terraform = terraform_of_fake
    shutil.copytree(_EXAMPLES / "policy/policy", terraform.directory / "policy")

    def check() -> "subprocess.CompletedProcess[str]":
        terraform.run("plan", "-input=false", "-out=plan.tfplan")
        shown = terraform.run("show", "-json", "plan.tfplan").output
        (terraform.directory / "plan.json").write_text(shown[shown.index("{") :])
        return subprocess.run(command.split(), cwd=terraform.directory, capture_output=True, text=True, check=False)

    safe = _link("ssl", ', security_protocol = "SSL"') + 'data "clusterlink_links" "all" {}\n'
    terraform.write(safe)
    allowed = check()
    assert allowed.returncode == 0, allowed.stdout + allowed.stderr
    # A protocol that is only known at apply is denied, and so is a link that exists already.
    terraform.write(safe + _link("plain", ""))
    terraform.apply()
    late = 'resource "terraform_data" "late" {\n  input = "SSL"\n}\n'
    terraform.write(
        safe
        + late
        + _link("plain", "")
        + _link("late", ", security_protocol = terraform_data.late.output")
        + _link("any", ', security_protocol = "SSL", tls = { accept_any_server_name = true }')
    )
    denied = check()
    assert denied.returncode == 1
    for name in ("plain", "late", "any"):
        assert f"clusterlink_link.{name}:" in denied.stdout
    assert "clusterlink_link.ssl" not in denied.stdout
