"""The Helm chart, without Helm: its generated files, and that its settings are those of the engine."""

import json
import re

import pytest
import yaml
from pydantic.alias_generators import to_camel, to_pascal

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.permissions import RIGHTS
from clusterlink_engine.settings import Settings
from engine.deploy.kubernetes import generate

_TEMPLATES = sorted((generate.CHART / "templates").iterdir())


def test_the_generated_files_are_up_to_date() -> None:
    """Also the alerts and the dashboard, which Helm can only read in the chart."""
    files = generate.render()
    old = [path for path, text in files.items() if (generate.CHART / path).read_text(encoding="utf-8") != text]
    assert not old, "run `make docs`, or python -m engine.deploy.kubernetes.generate"
    assert {path.name for path in (generate.CHART / "files").iterdir()} == {
        path.removeprefix("files/") for path in files if path.startswith("files/")
    }


def test_the_schema_has_every_setting_of_the_engine() -> None:
    settings = generate.schema()["properties"]["settings"]
    assert set(settings["properties"]) == set(Settings.model_fields)
    assert settings["additionalProperties"] is False
    assert "required" not in settings["properties"]["local_cluster"]
    assert settings["properties"]["api"]["properties"]["tokens"]["items"]["required"] == ["name", "role", "sha256"]
    assert "$ref" not in json.dumps(settings)


def test_every_value_is_used_and_exists() -> None:
    """Helm ignores a misspelled value in a template, and a value that no template reads."""
    used = set()
    for template in _TEMPLATES:
        # The template `clusterlink.placement` gets the values as $pods.
        used |= set(re.findall(r"(?:\.Values|\$pods)\.(\w+)", template.read_text(encoding="utf-8")))
    assert used == set(yaml.safe_load((generate.CHART / "values.yaml").read_text(encoding="utf-8")))


@pytest.mark.parametrize("path", _TEMPLATES, ids=lambda path: path.name)
def test_templates_do_not_reach_the_network_or_the_cluster(path: object) -> None:
    """`helm template` and GitOps tools must print the same as an installation, each time."""
    text = path.read_text(encoding="utf-8")  # type: ignore[attr-defined]
    found = re.findall(r"\b(lookup|getHostByName|rand\w+|gen[A-Z]\w+|uuidv4|now)\b", text)
    assert not found


def test_the_user_for_strimzi_has_exactly_the_permissions_that_features_need() -> None:
    """Strimzi writes operations in camel case."""
    user = yaml.safe_load((generate.CHART.parents[2] / "examples/strimzi/kafka-user.yaml").read_text(encoding="utf-8"))
    granted = {
        (acl["resource"]["type"], operation)
        for acl in user["spec"]["authorization"]["acls"]
        for operation in acl["operations"]
    }
    needed = {
        (to_camel(right.scope.resource_type.name.lower()), to_pascal(right.operation.name.lower()))
        for right in RIGHTS
        if right.side is Side.LOCAL
    }
    assert granted == needed
