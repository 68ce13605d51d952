"""A plan warns once for each link whose new mirror topics take long together."""

import json
from collections.abc import Sequence
from dataclasses import replace

import pytest

from tests.acceptance.engine import Engine
from tests.acceptance.terraform import Terraform
from tests.support import produce, topics

_LONG = "Copy on the link a takes more than an hour"


def _config(engine: Engine, names: Sequence[str], limit: int = 100, more: str = "") -> str:
    return f"""
resource "clusterlink_link" "a" {{
  name           = "a"
  remote_cluster = {{ bootstrap_servers = ["{engine.remote_bootstrap}"] }}
  config         = {{ "cluster.link.io.max.bytes.per.second" = "{limit}" }}
  {more}
}}
resource "clusterlink_mirror_topic" "all" {{
  for_each     = toset({json.dumps(names)})
  link         = clusterlink_link.a.name
  source_topic = each.key
}}
"""


@pytest.fixture
def names(engine: Engine, topic_name: str) -> list[str]:
    """Provide three topics with old records. Each takes 25 minutes at 100 bytes per second."""
    found = [f"{topic_name}-{number}" for number in range(3)]
    topics.create_many(engine.remote_bootstrap, found)
    for name in found:
        produce.write(engine.remote_bootstrap, name, (replace(each, timestamp=1) for each in produce.random_bytes(150)))
    return found


def _warnings(terraform: Terraform, config: str, *arguments: str) -> list[str]:
    terraform.write(config)
    planned = terraform.plan(*arguments)
    assert planned.code == 2
    return [found["summary"] for found in planned.diagnostics("warning") if found["summary"].startswith("Copy")]


def test_topics_of_a_new_link_add_up(terraform: Terraform, engine: Engine, names: list[str]) -> None:
    assert _warnings(terraform, _config(engine, names[:2])) == []
    assert _warnings(terraform, _config(engine, names)) == [_LONG]


@pytest.mark.nightly
def test_existing_changed_and_automatic(
    terraform: Terraform, engine: Engine, names: list[str], topic_name: str
) -> None:
    filters = f'[{{ name = "{topic_name}", pattern_type = "PREFIXED", filter_type = "INCLUDE" }}]'
    automatic = _config(engine, [], more=f"auto_create_mirror_topics = {{ enable = true, filters = {filters} }}")
    assert _warnings(terraform, automatic) == [_LONG]
    terraform.step(_config(engine, []), {"clusterlink_link.a": "create"})
    assert _warnings(terraform, automatic) == [_LONG]
    assert _warnings(terraform, _config(engine, names)) == [_LONG]
    assert _warnings(terraform, _config(engine, names), "-parallelism=1") == [_LONG]
    assert _warnings(terraform, _config(engine, names, limit=0)) == []
    assert _warnings(terraform, _config(engine, names, limit=10), "-parallelism=1") == [_LONG]
    produce.write(engine.remote_bootstrap, names[0], produce.random_bytes(100))
    assert _warnings(terraform, _config(engine, names)) == ["Copy on the link a can never catch up"]
