"""Random configurations give the same actions with the real terraform and engine as with the models.

The property tests rely on a model of Terraform's checks (`tests.support.terraform_core`) and on the
engine in memory. This shows that both are correct. Values that are unknown in the plan come from a
resource that the same apply creates.
"""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, Phase, given, settings

from clusterlink_provider.framework.cty import SetValue, Unknown, Value
from clusterlink_provider.resources.provider import ClusterlinkProvider
from tests.acceptance.engine import Engine
from tests.acceptance.resident import ResidentProvider
from tests.acceptance.terraform import Terraform
from tests.support import sequences
from tests.support.fake_engine import FakeEngine
from tests.support.provider_calls import ProviderCalls
from tests.support.terraform_core import Object, Stored, TerraformCore

_ADDRESS = "clusterlink_link.x"
_CORE = TerraformCore(ProviderCalls(ClusterlinkProvider({})), "clusterlink_link", "")


def _for_real_clusters(config: Object, bootstrap_servers: str) -> Object:
    """Remove attributes that need other clusters or schema registries, and automatic mirror topics.

    Other tests use the same clusters.
    """
    servers = SetValue([bootstrap_servers])
    remote = {
        "bootstrap_servers": servers,
        **dict.fromkeys(("cluster_id", "security_protocol", "sasl", "tls", "proxy")),
    }
    # A protected link could not be destroyed at the end; test_saved_plans.py has that.
    without = dict.fromkeys(("auto_create_mirror_topics", "deletion_protection", "schema_sync"))
    return sequences.mend_link(config | without) | {"remote_cluster": {**config["remote_cluster"], **remote}}


def _spelled(value: Value, path: str, unknown: Any, later: dict[str, Any]) -> Any:
    """Return a value as JSON. Unknown parts go to `later`, and are replaced by references."""
    if isinstance(unknown, Unknown):
        later[path] = _spelled(value, path, None, {})
        return f"${{terraform_data.later.output.{path}}}"
    if isinstance(value, dict):
        parts = unknown if isinstance(unknown, dict) else {}
        return {key: _spelled(item, f"{path}_{key}", parts.get(key), later) for key, item in value.items()}
    if isinstance(value, SetValue):
        return [_spelled(item, path, None, later) for item in value]
    return value


def _nameable(value: Value) -> Value:
    """Replace unknown elements of sets and maps by known ones, because they have no name for a reference."""
    if isinstance(value, dict):
        return {key: _nameable(item) for key, item in value.items() if key.isidentifier()}
    return None if isinstance(value, SetValue) else value


def _document(config: Object, seen: Object, number: int) -> str:
    later: dict[str, Any] = {}
    resource = _spelled(config, "v", _nameable(seen), later)
    text = json.dumps(
        {"resource": {"clusterlink_link": {"x": resource}, "terraform_data": {"later": {"input": later}}}}
    )
    # A new name in each step re-creates the resource, so that its output is unknown.
    return text.replace("terraform_data.later.", f"terraform_data.later{number}.").replace(
        '"later": {', f'"later{number}": {{'
    )


@pytest.fixture
def fake_engine() -> Iterator[FakeEngine]:
    fake = FakeEngine().start()
    yield fake
    fake.stop()


@pytest.mark.change
def test_links(tmp_path: Path, engine: Engine, resident: ResidentProvider, fake_engine: FakeEngine) -> None:
    done: list[str] = []
    mend = partial(_for_real_clusters, bootstrap_servers=engine.remote_bootstrap)
    _CORE._endpoint = fake_engine.endpoint

    @settings(
        max_examples=3,
        derandomize=True,
        deadline=None,
        phases=[Phase.generate],  # simplifying a failure would take minutes
        suppress_health_check=list(HealthCheck),
    )
    @given(sequences.sequences(_CORE, mend))
    def run(steps: list[tuple[Object, Object]]) -> None:
        terraform = Terraform(
            tmp_path / f"work-{len(done)}", tmp_path / "no-plugins", engine.endpoint, resident.reattach
        )
        terraform.write("")
        fake_engine.links.clear()
        stored = Stored()
        # So few examples do not update or replace a link by chance.
        last = steps[-1][0] | {"paused": not steps[-1][0]["paused"]}
        other = last | {"mirror_start_offset": "earliest" if last["mirror_start_offset"] == "latest" else "latest"}
        for number, (config, unknown) in enumerate([*steps, (last, last), (other, other)]):
            # Elements of sets cannot be unknown here, so only the model would miss an error in them.
            seen = config if _CORE.validate_and_plan(stored, config).action == "error" else unknown
            (terraform.directory / "resources.tf.json").write_text(_document(config, seen, number))
            plan = _CORE.validate_and_plan(stored, seen)
            planned = terraform.plan()
            action = "error" if planned.code == 1 else planned.actions.get(_ADDRESS, "no-op")
            done.append(action)
            assert action == plan.action, planned.output
            if action != "error":
                stored, diagnostics = _CORE.apply(plan, config)
                assert not diagnostics
                terraform.apply()
                terraform.expect_no_drift()
        (terraform.directory / "resources.tf.json").unlink()  # Terraform destroys nothing with an invalid one.
        terraform.destroy()

    run()
    assert {"create", "update", "replace"} <= set(done), done
