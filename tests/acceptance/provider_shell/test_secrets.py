"""The password of a link in Terraform: where it must not appear, how it is rotated, and what is rejected."""

import json
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from clusterlink_proto import v1
from tests.acceptance.terraform import Terraform, blamed
from tests.support.fake_engine import FakeEngine, Fault

pytestmark = pytest.mark.change


LINK = "clusterlink_link.x"
FIRST, SECOND = "first-hidden-word", "second-hidden-word"

# The value comes from the environment. Otherwise the configuration would contain it, and the plan
# file with it.
VARIABLE = """
variable "password" {
  type      = string
  ephemeral = true
}
"""
WRITTEN = 'sasl = { mechanism = "SCRAM-SHA-512", username = "u", password_wo = var.password, password_wo_version = %d }'
BEARER = """sasl = {
      mechanism = "OAUTHBEARER"
      oauth = {
        token_endpoint_url       = "https://tokens.example/"
        client_id                = "c"
        client_secret_wo         = var.password
        client_secret_wo_version = %d
      }
    }"""
PROTOCOL = 'security_protocol = "SASL_PLAINTEXT"'


def link(*remote: str, extra: str = "") -> str:
    lines = "\n".join(f"    {line}" for line in remote)
    return f"""
resource "clusterlink_link" "x" {{
  name           = "a"
  {extra}
  remote_cluster = {{
    bootstrap_servers = ["127.0.0.1:29092"]
{lines}
  }}
}}
"""


def contents(path: Path) -> Iterator[bytes]:
    """Return the contents of a file. A plan file is an archive, so unpack it."""
    yield path.read_bytes()
    if zipfile.is_zipfile(path):
        with zipfile.ZipFile(path) as archive:
            yield from (archive.read(name) for name in archive.namelist())


def files_with(directory: Path, word: str) -> list[str]:
    found = sorted(path for path in directory.rglob("*") if path.is_file())
    return [path.name for path in found if any(word.encode() in content for content in contents(path))]


KEPT = {"password": None, "password_wo": None, "password_wo_version": 1}
NO_PASSWORD = dict.fromkeys(KEPT)
UNUSED = dict.fromkeys(
    ("aws_region", "aws_role_arn", "keytab", "keytab_wo", "keytab_wo_version", "kerberos_service_name")
)
USER = {"mechanism": "SCRAM-SHA-512", "username": "u", **KEPT, "oauth": None, **UNUSED}
CLIENT = {
    "token_endpoint_url": "https://tokens.example/",
    "client_id": "c",
    "client_secret_wo_version": 1,
    **dict.fromkeys(("client_secret", "client_secret_wo", "scope", "parameters", "extensions", "ca_pem")),
}
TOKENS = {"mechanism": "OAUTHBEARER", "username": None, **NO_PASSWORD, "oauth": CLIENT, **UNUSED}


@pytest.mark.parametrize(("sasl", "kept"), [(WRITTEN, USER), (BEARER, TOKENS)], ids=["password", "client secret"])
def test_write_only_secret_is_not_stored(
    shell_terraform: Terraform, fake_engine: FakeEngine, sasl: str, kept: dict[str, object]
) -> None:
    terraform = shell_terraform
    terraform.environment |= {"TF_VAR_password": FIRST, "TF_LOG_PROVIDER": "TRACE"}
    terraform.write(VARIABLE + link(PROTOCOL, sasl % 1))
    planned = terraform.run("plan", "-input=false", "-out=check.tfplan", "-no-color")
    shown = terraform.run("show", "-json", "check.tfplan")
    (change,) = json.loads(shown.output[shown.output.index('{"format_version"') :])["resource_changes"]
    assert change["change"]["after"]["remote_cluster"]["sasl"] == kept
    applied = terraform.apply()
    assert fake_engine.passwords["a"] == [FIRST]
    assert terraform.state[LINK]["remote_cluster"]["sasl"] == kept
    assert all(FIRST not in run.output for run in (planned, shown, applied))
    assert "provider.terraform-provider-clusterlink" in planned.output  # the log itself is checked
    assert files_with(terraform.directory, FIRST) == []


def test_no_secret_is_in_a_trace_a_diagnostic_or_a_crash_message(
    shell_terraform: Terraform, fake_engine: FakeEngine, tmp_path: Path
) -> None:
    """This applies to stored and to write-only secrets, after errors of the engine and of the provider."""
    terraform = shell_terraform
    terraform.environment |= {
        "TF_VAR_password": FIRST,
        "TF_VAR_stored": SECOND,
        "TF_LOG": "TRACE",
        "TF_LOG_PATH": str(tmp_path / "trace.log"),
    }
    variables = VARIABLE + 'variable "stored" {\n  type = string\n  sensitive = true\n}\n'
    stored = WRITTEN.replace("password_wo = var.password, password_wo_version = %d", "password = var.stored")
    second = link(PROTOCOL, stored).replace('"x"', '"y"').replace('"a"', '"b"')
    config = variables + link(PROTOCOL, WRITTEN % 1) + second
    terraform.write(config)
    runs = [terraform.plan(), terraform.apply(), terraform.plan()]
    fake_engine.inject("UpdateLink", *[Fault(grpc.StatusCode.INTERNAL)] * 2)
    terraform.write(config.replace("password_wo_version = 1", "password_wo_version = 2").replace('"u"', '"other"'))
    runs.append(terraform.apply(check=False))
    assert len(runs[-1].diagnostics()) == 2
    # Simulate a bug whose exception contains the secret.
    script = (
        "import runpy, sys\n"
        "from clusterlink_provider.resources.link import convert\n"
        "def broken(fields, remote, config):\n    raise RuntimeError(f'cannot write {remote} of {config}')\n"
        "convert._to_values = broken\n"
        "sys.argv = ['clusterlink_provider']\n"
        "runpy.run_module('clusterlink_provider', run_name='__main__')\n"
    )
    (tmp_path / "broken.py").write_text(script)
    python = tmp_path / "python3"
    python.write_text(f'#!/bin/sh\nexec "{sys.executable}" -I "{tmp_path}/broken.py"\n')
    python.chmod(0o755)
    terraform.environment["CLUSTERLINK_TERRAFORM_PYTHON"] = str(python)
    runs.append(terraform.plan())
    assert len([item for item in runs[-1].diagnostics() if "cannot write" in item["detail"]]) == 2
    trace = (tmp_path / "trace.log").read_text()
    assert "unexpected exception" in trace
    for secret in (FIRST, SECOND):
        assert all(secret not in run.output for run in runs)
        assert secret not in trace


def test_a_write_only_password_is_rotated_by_its_version(terraform: Terraform, fake_engine: FakeEngine) -> None:
    terraform.environment["TF_VAR_password"] = FIRST
    terraform.step(VARIABLE + link(PROTOCOL, WRITTEN % 1), {LINK: "create"})
    made = terraform.state[LINK]["link_id"]
    terraform.environment["TF_VAR_password"] = SECOND
    terraform.expect_no_changes()
    assert fake_engine.passwords["a"] == [FIRST]
    terraform.step(VARIABLE + link(PROTOCOL, WRITTEN % 2), {LINK: "update"})
    assert fake_engine.passwords["a"] == [FIRST, SECOND]
    # Other changes do not send the password.
    terraform.step(VARIABLE + link(PROTOCOL, WRITTEN % 2, extra="paused = true"), {LINK: "update"})
    assert fake_engine.passwords["a"] == [FIRST, SECOND]
    assert terraform.state[LINK]["link_id"] == made
    assert files_with(terraform.directory, SECOND) == []


def test_a_password_in_the_state_is_sensitive(terraform: Terraform, fake_engine: FakeEngine) -> None:
    sasl = 'sasl = { mechanism = "PLAIN", username = "u", password = "%s" }'
    config = link(PROTOCOL, sasl % FIRST)
    terraform.write(config)
    output = terraform.run("plan", "-input=false", "-out=check.tfplan", "-no-color").output
    assert "(sensitive value)" in output
    # The search must find a stored secret where it does not find a write-only one.
    assert files_with(terraform.directory, FIRST) == ["check.tfplan", "main.tf"]
    assert "Password is sent unencrypted" in output
    terraform.step(config, {LINK: "create"})
    assert terraform.state[LINK]["remote_cluster"]["sasl"]["password"] == FIRST
    assert "terraform.tfstate" in files_with(terraform.directory, FIRST)
    quiet = terraform.plan()
    assert (quiet.code, quiet.diagnostics("warning")) == (0, [])
    terraform.step(link(PROTOCOL, sasl % SECOND), {LINK: "update"})
    assert fake_engine.passwords["a"] == [FIRST, SECOND]


def test_authentication_is_enabled_and_disabled_in_place(terraform: Terraform, fake_engine: FakeEngine) -> None:
    terraform.environment["TF_VAR_password"] = FIRST
    terraform.step(link(), {LINK: "create"})
    terraform.step(VARIABLE + link(PROTOCOL, WRITTEN % 1), {LINK: "update"})
    assert fake_engine.links["a"].remote_cluster.sasl.username == "u"
    terraform.step(link(), {LINK: "update"})
    assert not fake_engine.links["a"].remote_cluster.HasField("sasl")
    assert terraform.state[LINK]["remote_cluster"]["sasl"] is None


def test_a_failed_rotation_is_planned_again(terraform: Terraform, fake_engine: FakeEngine) -> None:
    terraform.environment["TF_VAR_password"] = FIRST
    terraform.step(VARIABLE + link(PROTOCOL, WRITTEN % 1), {LINK: "create"})
    terraform.environment["TF_VAR_password"] = ""
    terraform.write(VARIABLE + link(PROTOCOL, WRITTEN % 2))
    assert terraform.apply(check=False).error("Missing password")
    assert terraform.state[LINK]["remote_cluster"]["sasl"]["password_wo_version"] == 1
    assert terraform.plan().code == 1
    terraform.environment["TF_VAR_password"] = SECOND
    assert terraform.plan().actions == {LINK: "update"}
    assert fake_engine.passwords["a"] == [FIRST]


def test_an_unknown_password_does_not_stop_a_plan(terraform: Terraform, fake_engine: FakeEngine) -> None:
    late = f'resource "terraform_data" "late" {{ input = "{FIRST}" }}\n'
    sasl = 'sasl = { mechanism = "PLAIN", username = "u", password = terraform_data.late.output }'
    terraform.step(late + link(PROTOCOL, sasl), {"terraform_data.late": "create", LINK: "create"})
    assert fake_engine.passwords["a"] == [FIRST]


def test_an_imported_link_gets_its_password_once(terraform: Terraform, fake_engine: FakeEngine) -> None:
    terraform.environment["TF_VAR_password"] = FIRST
    config = VARIABLE + link(PROTOCOL, WRITTEN % 1)
    terraform.step(config, {LINK: "create"})
    terraform.run("state", "rm", LINK)
    terraform.run("import", "-input=false", LINK, "a")
    terraform.step(config, {LINK: "update"})
    assert fake_engine.passwords["a"] == [FIRST, FIRST]


_BOTH = 'sasl = { mechanism = "PLAIN", username = "u", password = "x", password_wo = "y", password_wo_version = 1 }'
_NONE = 'sasl = { mechanism = "PLAIN", username = "u" }'
_NO_VERSION = 'sasl = { mechanism = "PLAIN", username = "u", password_wo = "y" }'
_VERSION_ALONE = 'sasl = { mechanism = "PLAIN", username = "u", password = "x", password_wo_version = 1 }'
_UNKNOWN_MECHANISM = 'sasl = { mechanism = "NTLM", username = "u", password = "x" }'
_TLS = 'tls = { ca_pem = "x" }'
_NO_KEY = 'tls = { certificate_pem = "x" }'
_KEY_ALONE = 'tls = { key_pem = "x" }'
_NO_KEY_VERSION = 'tls = { certificate_pem = "x", key_pem_wo = "y" }'
_PLAIN = 'sasl = { mechanism = "PLAIN", username = "u", password = "x" }'
# Terraform prints the expression at the path of an error, so the path must not lead to an
# expression with a secret.
_RESOURCE = 'resource "clusterlink_link" "x" {'


@pytest.mark.parametrize(
    ("remote", "summary", "line"),
    [
        ((PROTOCOL,), "Missing sasl", PROTOCOL),
        ((_PLAIN,), "Unexpected sasl", _RESOURCE),
        ((PROTOCOL, _BOTH), "Two values for password", _RESOURCE),
        ((PROTOCOL, _NO_VERSION), "Missing password_wo_version", _RESOURCE),
        ((PROTOCOL, _VERSION_ALONE), "Unexpected password_wo_version", _RESOURCE),
        ((PROTOCOL, _UNKNOWN_MECHANISM), "Invalid value", _RESOURCE),
        (('security_protocol = "SSL"', _PLAIN), "Unexpected sasl", _RESOURCE),
        (('security_protocol = "SASL_SSL"',), "Missing sasl", 'security_protocol = "SASL_SSL"'),
        ((_TLS,), "Unexpected tls", _TLS),
        (('security_protocol = "SSL"', _KEY_ALONE), "Missing certificate", _RESOURCE),
        (('security_protocol = "SSL"', _NO_KEY_VERSION), "Missing key_pem_wo_version", _RESOURCE),
    ],
)
def test_invalid_settings_are_reported_at_their_line_unless_it_contains_a_secret(
    terraform: Terraform, remote: tuple[str, ...], summary: str, line: str
) -> None:
    terraform.write(link(*remote))
    (error,) = terraform.validate()
    assert (error["summary"], blamed(error)) == (summary, line)


@pytest.mark.parametrize(
    ("remote", "summary", "line"),
    [
        ((PROTOCOL, _NONE), "Missing password", _NONE),
        (('security_protocol = "SSL"', _NO_KEY), "Missing key_pem", _NO_KEY),
    ],
)
def test_new_link_needs_its_secrets(terraform: Terraform, remote: tuple[str, ...], summary: str, line: str) -> None:
    """Only the plan knows whether the engine has them already."""
    terraform.write(link(*remote))
    assert terraform.validate() == []
    assert blamed(terraform.plan().error(summary, "A new link")) == line


def test_link_keeps_a_secret_that_was_removed_from_the_configuration(
    terraform: Terraform, fake_engine: FakeEngine
) -> None:
    terraform.step(link(PROTOCOL, _PLAIN), {LINK: "create"})
    terraform.step(link(PROTOCOL, _NONE), {LINK: "update"})
    assert terraform.state[LINK]["remote_cluster"]["sasl"]["password"] is None
    assert fake_engine.passwords["a"] == ["x"]
    terraform.write(link(PROTOCOL, _NONE.replace('"u"', '"v"')))
    assert terraform.plan().error("Missing password", "every change")


def test_another_start_replaces_the_link(terraform: Terraform, fake_engine: FakeEngine) -> None:
    terraform.step(link(), {LINK: "create"})
    assert terraform.state[LINK]["mirror_start_offset"] == "earliest"
    terraform.step(link(extra='mirror_start_offset = "earliest"'), {})
    terraform.write(link(extra='mirror_start_offset = "2026-01-31T00:00:00+01:00"'))
    assert terraform.replace_paths(LINK) == [["mirror_start_offset"]]
    terraform.apply()
    terraform.expect_no_changes()
    assert fake_engine.links["a"].mirror_start_offset == "2026-01-31T00:00:00+01:00"
    wrong = 'mirror_start_offset = "2026-01-31"'
    terraform.write(link(extra=wrong))
    (error,) = terraform.validate()
    assert (error["summary"], blamed(error)) == ("Invalid start offset", wrong)


def test_the_state_of_an_earlier_provider_is_no_change(terraform: Terraform) -> None:
    """The old state lacks attributes that came later.

    That must not replace anything, with or without a refresh.
    """
    terraform.step(link(), {LINK: "create"})
    path = terraform.directory / "terraform.tfstate"
    stored = json.loads(path.read_text())
    attributes = stored["resources"][0]["instances"][0]["attributes"]
    del attributes["mirror_start_offset"], attributes["remote_cluster"]["sasl"]
    path.write_text(json.dumps(stored))
    assert terraform.plan("-refresh=false").code == 0
    terraform.expect_no_changes()


@pytest.mark.parametrize("state", sorted(set(v1.MirrorTopicState.values()) - {0, v1.MIRROR_TOPIC_STATE_FAILED}))
def test_temporary_states_cause_no_change(
    terraform: Terraform, fake_engine: FakeEngine, state: v1.MirrorTopicState.ValueType
) -> None:
    """Only FAILED, and PAUSED by a user, appear as a change."""
    fake_engine.create_source_topic("orders")
    mirror = (
        'resource "clusterlink_mirror_topic" "o" {\n  link = clusterlink_link.x.name\n  source_topic = "orders"\n}\n'
    )
    terraform.step(link() + mirror, {LINK: "create", "clusterlink_mirror_topic.o": "create"})
    topic = fake_engine.topics["orders"]
    topic.state, topic.error, topic.error_message = state, "SOME_ERROR", "A sentence."
    topic.state_detail = "seeding: 1 of 2 offsets"
    if state != v1.MIRROR_TOPIC_STATE_PAUSED:
        terraform.expect_no_changes()
        fake_engine.links["a"].state = v1.LINK_STATE_UNAVAILABLE
        terraform.expect_no_changes()
        name = v1.MirrorTopicState.Name(state).removeprefix("MIRROR_TOPIC_STATE_")
        terraform.run("apply", "-refresh-only", "-auto-approve")
        assert terraform.state["clusterlink_mirror_topic.o"]["observed_status"] == name


def test_details_of_partitions_are_in_the_data_source(terraform: Terraform, fake_engine: FakeEngine) -> None:
    fake_engine.create_source_topic("orders")
    terraform.write(
        link()
        + 'resource "clusterlink_mirror_topic" "o" {\n  link = clusterlink_link.x.name\n  source_topic = "orders"\n}\n'
        + 'data "clusterlink_mirror_topic" "o" {\n  link = "a"\n  name = clusterlink_mirror_topic.o.name\n}\n'
    )
    terraform.apply()
    fake_engine.topics["orders"].state_detail = "held at the last stable offset 6 of partition 0 by an open transaction"
    terraform.apply()
    data = terraform.state["data.clusterlink_mirror_topic.o"]
    assert data["state_detail"] == "held at the last stable offset 6 of partition 0 by an open transaction"
    assert (data["lag"], data["lag_seconds"], data["lag_as_of"]) == (2, 1.5, "2027-01-15T08:00:00Z")
    assert data["partitions"] == [
        {
            "partition": 0,
            "log_start_offset": 0,
            "log_end_offset": 5,
            "source_high_watermark": 7,
            "lag": 2,
            "lag_seconds": 1.5,
            "source_heard_at": "2027-01-15T08:00:00Z",
            "source_last_stable_offset": 6,
            "held_by_open_transaction": True,
            "offsets_filled": 3,
            "offsets_lost": 1,
            "state": "COPYING",
            "error": None,
        }
    ]
