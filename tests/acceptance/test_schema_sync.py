"""`schema_sync` with the real Terraform: apply, drift, import, and a write-only password."""

import pytest

from tests.acceptance.terraform import Terraform
from tests.support import programs
from tests.support.fake_registry import FakeRegistry
from tests.support.registries import Api, avro
from tests.support.waiting import wait_until

_SECRET = "s3cret-of-registry"  # noqa: S105 - of a fake


def _link(source, sync):
    return f"""
resource "clusterlink_link" "primary" {{
  name           = "link"
  remote_cluster = {{ bootstrap_servers = ["{source.bootstrap_servers}"] }}
  schema_sync    = {sync}
}}"""


@pytest.mark.parametrize("program", ["", pytest.param("terraform-with-actions", marks=pytest.mark.nightly)])
def test_apply_drift_and_import(tmp_path, resident, source_cluster, start_engine, program):
    engine, binary = start_engine(), program and programs.require(program)
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", engine.endpoint, resident.reattach, binary)

    def run(*arguments, code=0):
        result = terraform.finish(terraform.start(*arguments, "-json", "-input=false"), arguments)
        assert result.code == code, result.output
        assert _SECRET not in result.output
        return result.output

    with FakeRegistry(f"me:{_SECRET}") as east, FakeRegistry() as west:
        login = f'username = "me", password_wo = "{_SECRET}", password_wo_version = 1'
        sync = f'{{ remote = {{ url = "{east.url}", {login} }}, local = {{ url = "{west.url}" }} }}'
        terraform.write(_link(source_cluster, sync.replace(west.url, "registry:8081")))
        assert "Invalid URL" in run("plan", code=1)
        terraform.write(_link(source_cluster, sync))
        number = east.schemas.register("orders-value", {"schema": avro("Order")})["id"]
        assert "Password is sent unencrypted" in run("apply", "-auto-approve")
        wait_until(lambda: Api(west).schema(number), "the schema")
        run("plan", "-detailed-exitcode")
        if program:  # Terraform 1.11 stores sensitive attributes in a random order, and takes that for a change.
            run("plan", "-refresh-only", "-detailed-exitcode")
        state = tmp_path / "work" / "terraform.tfstate"
        assert _SECRET not in state.read_text()

        engine.run("link", "update", "link", "--config", "schema.sync.ms=2000")
        run("plan", "-detailed-exitcode", code=2)
        run("apply", "-auto-approve")

        state.unlink()
        imported = _link(source_cluster, sync.replace(login, 'username = "me"'))
        terraform.write(imported + '\nimport {\n  to = clusterlink_link.primary\n  id = "link"\n}')
        assert "1 imported, 0 added, 0 changed" in run("apply", "-auto-approve")

        terraform.write(_link(source_cluster, "null"))
        run("apply", "-auto-approve")
        assert Api(west).mode() == "READWRITE"
