"""A provider mirror, a lock file and the drift workflow, set up with the commands of their pages."""

import json
import os
import re
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
import yaml

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto.channel import Tls
from release.project import ROOT
from tests.acceptance.terraform import program
from tests.support import topics
from tests.support.certificates import Authority
from tests.support.engine import EngineProcess

pytestmark = pytest.mark.nightly

_EXAMPLE = ROOT / "examples/terraform/drift-detection"
_README = (_EXAMPLE / "README.md").read_text()
_AUTHORITY = Authority("authority")
_TOKENS = {role: f"token-of-{role}" for role in ("admin", "viewer")}
_BASH = str(shutil.which("bash"))


@pytest.fixture
def engine(destination_cluster: KafkaCluster, log_directory: Path, tmp_path: Path) -> Iterator[EngineProcess]:
    """Provide an engine as CI reaches it: with TLS, and with a token for an admin and one for a viewer."""
    issued = _AUTHORITY.issue("api", "127.0.0.1")
    texts = {"certificate_file": issued.certificate, "key_file": issued.key}
    for name, text in texts.items():
        (tmp_path / name).write_text(text)
    tokens = [{"name": role, "role": role, "sha256": hash_of(token)} for role, token in _TOKENS.items()]
    process = EngineProcess(
        destination_cluster.bootstrap_servers,
        log_directory,
        settings={"api": {"tls": {name: tmp_path / name for name in texts}, "tokens": tokens}},
        token=_TOKENS["admin"],
        tls=Tls(_AUTHORITY.pem),
    )
    try:
        process.start()
        yield process
    finally:
        process.close()


def _run(script: str, place: Path, environment: Mapping[str, str], code: int = 0) -> str:
    """Run a script as GitHub runs a step, and return its output."""
    result = subprocess.run(
        [_BASH, "-e", "-c", script],
        cwd=place,
        env=environment,
        check=False,
        capture_output=True,
        text=True,
        timeout=900,
    )
    assert result.returncode == code, result.stdout + result.stderr
    return result.stdout + result.stderr


def _commands(page: str, section: str) -> list[str]:
    return re.findall(r"^ *\$ (.*)", page.partition(f"\n## {section}\n")[2].partition("\n## ")[0], re.MULTILINE)


def _job(values: Mapping[str, str]) -> tuple[str, dict[str, str]]:
    """Return the commands and the environment of the workflow, with these values of GitHub's settings."""
    assert set(re.findall(r"\| (?:Variable|Secret) \| `(\w+)`", _README)) == {name.split(".")[1] for name in values}
    (job,) = yaml.safe_load((_EXAMPLE / "drift.yml").read_text())["jobs"].values()
    # The test stands in for these two, with a clone and a link to Terraform.
    actions = [step["uses"].partition("@")[0] for step in job["steps"] if "run" not in step]
    assert actions == ["actions/checkout", "hashicorp/setup-terraform"]
    environment = {
        name: re.sub(r"\$\{\{ (\S+) }}", lambda found: values[found[1]], text) for name, text in job["env"].items()
    }
    return "\n".join(step["run"] for step in job["steps"] if "run" in step), environment


def test_the_workflow_finds_drift_without_python(
    engine: EngineProcess, source_cluster: KafkaCluster, topic_name: str, tmp_path: Path
) -> None:
    home, tools = tmp_path / "home", tmp_path / "tools"
    infra = home / "infra"
    infra.mkdir(parents=True)
    tools.mkdir()
    (tools / "terraform").symlink_to(program().path)
    tls = f"{{ ca_pem = {json.dumps(_AUTHORITY.pem)} }}"
    steps, given = _job(
        {
            "vars.CLUSTERLINK_ENDPOINT": engine.endpoint,
            "vars.CLUSTERLINK_TLS": tls,
            "secrets.CLUSTERLINK_VIEWER_TOKEN": _TOKENS["viewer"],
        }
    )
    given["CHECKPOINT_DISABLE"] = "1"
    laptop = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("TF_", "CLUSTERLINK_", "XDG_", "GIT_"))
    }
    laptop |= {**given, "HOME": str(home), "CLUSTERLINK_TOKEN": _TOKENS["admin"]}
    laptop["PATH"] = os.pathsep.join([str(tools), str(Path(sys.executable).parent), laptop["PATH"]])
    (home / ".gitconfig").write_text("[user]\nname = test\nemail = test@example.com\n[safe]\ndirectory = *\n")

    def check_out(name: str) -> tuple[Path, dict[str, str]]:
        """Return a new clone, and the environment of a runner that has no program but Terraform."""
        _run(f"git clone --quiet {infra} {name}/clone", tmp_path, laptop)
        return tmp_path / name / "clone", {**given, "HOME": str(tmp_path / name), "PATH": str(tools)}

    # The user has followed the quickstart, so the lock file is that of the launcher.
    topics.create(source_cluster.bootstrap_servers, topic_name, 1)
    for file in _EXAMPLE.glob("*.tf"):
        shutil.copy(file, infra)
    (infra / "backend.tf").write_text(f'terraform {{\n  backend "local" {{\n    path = "{tmp_path}/state"\n  }}\n}}\n')
    (values,) = re.findall(r"```hcl\n(.*?)```", _README, re.DOTALL)
    values = values.replace("source-1:9092", source_cluster.bootstrap_servers).replace('orders", "payments', topic_name)
    (infra / "production.tfvars").write_text(textwrap.dedent(values))
    _run("terraform-provider-clusterlink install; terraform init", infra, laptop)
    _run("terraform apply -auto-approve -var-file=production.tfvars", infra, laptop)
    assert "has only the launcher's hash" in _run("terraform-provider-clusterlink doctor", infra, laptop)

    build, *lock = _commands((ROOT / "docs/getting-started/install.md").read_text(), "Provider mirror for CI")
    assert "added to the mirror" in _run(
        build.replace(" --mirror", f" --output {tmp_path}/dist --mirror"), ROOT, laptop
    )
    _run("git init --quiet; git add *.tf terraform.d .terraform.lock.hcl; git commit --message First", infra, laptop)
    assert "checksum" in _run(steps, *check_out("with-one-hash"), code=1)

    _run("\n".join(lock), ROOT, laptop)
    _run("\n".join(_commands(_README, "GitHub Actions")), _EXAMPLE, laptop)
    assert "has the hashes of the launcher and of another package" in _run(
        "terraform-provider-clusterlink doctor", infra, laptop
    )
    clone, runner = check_out("before")
    _run("command -v python3 python", clone, runner, code=1)
    assert _run(steps, clone, runner).endswith("No drift.\n")
    assert list(clone.glob(".terraform/providers/*/*/*/*/*/terraform-provider-clusterlink_v*"))
    engine.pause(topic_name)
    assert re.search(r'status += "PAUSED" -> "ACTIVE"', _run(steps, *check_out("after"), code=2))

    # A machine whose platform is not in the mirror uses the launcher, with the same lock file.
    clone, _ = check_out("other-platform")
    for archive in clone.glob("terraform.d/**/*.zip"):
        archive.rename(archive.with_name(re.sub(r"[a-z]+_\w+\.zip", "plan9_mips.zip", archive.name)))
    assert "Drift found" in _run(steps, clone, laptop, code=2)
    assert [path.is_symlink() for path in clone.glob(".terraform/providers/*/*/*/*/*") if path.is_dir()] == [True]
    _run("terraform destroy -auto-approve -var-file=production.tfvars", infra, laptop)
