"""A drift check is quiet when nothing has drifted, with each Terraform, and beside every recipe of the manual."""

import re
from pathlib import Path
from uuid import uuid4

import pytest

from clusterlink_proto import v1
from tests.acceptance.terraform import Terraform
from tests.acceptance.test_life import link, mirror
from tests.support import produce, programs

_ROOT = Path(__file__).parents[2]
_BLOCK = re.compile(r"^(\w+) [^\n]*?(?:\{\}|\{\n.*?^\})$", re.MULTILINE | re.DOTALL)

# A snippet with only these blocks can stand beside any link. The others declare a link or a provider themselves.
_BESIDE_A_LINK = {"data", "check", "output", "locals", "action"}

_BIDIRECTIONAL = """
  mode                 = "BIDIRECTIONAL"
  consumer_offset_sync = {
    enable        = true
    group_filters = [{ name = "none", pattern_type = "LITERAL", filter_type = "INCLUDE" }]
  }
"""


def _snippets():
    """Return the Terraform of the manual and of the examples, without repetitions."""
    pages = [_ROOT / "README.md", *(_ROOT / "docs").rglob("*.md"), *(_ROOT / "examples").rglob("*.md")]
    fenced = [text for page in pages for text in re.findall(r"(?s)```(?:hcl|terraform)\n(.*?)```", page.read_text())]
    return sorted({text.strip() for text in (*fenced, *(file.read_text() for file in _ROOT.glob("examples/**/*.tf")))})


@pytest.fixture(
    params=[
        "on the path",
        pytest.param("terraform-with-actions", marks=pytest.mark.nightly),
        pytest.param("tofu", marks=pytest.mark.nightly),
    ]
)
def each(request, tmp_path, plugins, engine):
    """Provide each Terraform with the installed provider."""
    binary = "" if request.param == "on the path" else programs.require(request.param)
    return Terraform(tmp_path / "work", plugins, engine.endpoint, binary=binary)


def test_a_refresh_after_an_apply_finds_nothing(each, engine):
    engine.create_source_topic("orders", is_empty=True)
    for config in (link(engine), link(engine) + mirror(), link(engine) + mirror('status = "FAILED_OVER"')):
        each.write(config)
        each.apply()
        each.expect_no_drift()


def test_the_recipes_work_together(tmp_path, engine, resident, binary, request):
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", engine.endpoint, resident.reattach, binary)
    engine.create_source_topic("orders", is_empty=True)
    route = (_ROOT / "examples/resources/clusterlink_route/resource.tf").read_text()
    base = link(engine, _BIDIRECTIONAL) + mirror() + route.replace('"from-old"', "clusterlink_mirror_topic.orders.link")
    terraform.write(base)
    terraform.apply()
    request.addfinalizer(lambda: terraform.write(base) or terraform.destroy())
    of_docs = [text for text in _snippets() if "var." not in text and "clusterlink_" in text]
    recipes = [text for text in of_docs if {found[1] for found in _BLOCK.finditer(text)} <= _BESIDE_A_LINK]
    recipes = [text for text in recipes if re.search(r"(?m)^(data|action) ", text)]
    assert len(recipes) >= 20
    terraform.write("\n".join([base, *recipes]))
    terraform.apply()
    produce.write(engine.remote_bootstrap, "orders", produce.varied(10))
    terraform.expect_no_changes()  # With any data source, `-refresh-only` of Terraform 1.15 exits with 2.


def test_no_example_makes_a_drift_check_fail():
    changing = r"\.(observed_status|state|error|lag\w*|direction)\b"
    blocks = [(found[1], found[0]) for text in _snippets() for found in _BLOCK.finditer(text)]
    assert [text for kind, text in blocks if kind == "check" and re.search(r'(?m)^\s+data "', text)] == []
    assert [text for kind, text in blocks if kind == "output" and re.search(rf"value .*{changing}", text)] == []


def test_a_module_passes_its_empty_variables(terraform, engine):
    engine.create_source_topic("orders", is_empty=True)

    def configured(prefix='""', groups="[]", limit="null"):
        return f"""
resource "clusterlink_link" "primary" {{
  name                = "from-primary"
  mode                = ""
  topic_prefix        = {prefix}
  mirror_start_offset = ""
  config              = {{ "request.timeout.ms" = {limit} }}
  remote_cluster      = {{ bootstrap_servers = ["{engine.remote_bootstrap}"], cluster_id = "", security_protocol = "" }}
  acl_sync            = {{ enable = false, filters = [] }}
  timeouts            = {{ create = "" }}
  consumer_offset_sync = {{
    enable        = length({groups}) > 0
    group_filters = [
      for name in {groups} : {{ name = name, pattern_type = "LITERAL", filter_type = "INCLUDE", remote_prefix = "" }}
    ]
  }}
}}
""" + mirror('config = {}\n  on_destroy = ""\n  promote = { quiet_for = "" }')

    update = {"clusterlink_link.primary": "update"}
    terraform.step(configured(), {"clusterlink_link.primary": "create", "clusterlink_mirror_topic.orders": "create"})
    terraform.expect_no_drift()
    terraform.step(configured(groups='["billing"]', limit="50000"), update)
    terraform.step(configured(prefix="null"), update)
    terraform.expect_no_drift()

    terraform.write(link(engine, "topic_config_sync = { include = [] }"))
    terraform.plan().error("Empty value", "set it to null")


def test_a_computed_element_of_a_map_may_turn_out_to_be_null(terraform, engine):
    known = '"metadata.max.age.ms" = "9000"'
    terraform.write(link(engine, f"config = {{ {known} }}"))
    terraform.apply()
    late = 'resource "terraform_data" "late" { input = "x" }\n'
    element = '"request.timeout.ms" = terraform_data.late.output == "x" ? null : "9000"'
    terraform.write(late + link(engine, f"config = {{ {known}, {element} }}"))
    terraform.apply()
    terraform.expect_no_drift()


@pytest.mark.nightly
def test_a_refresh_finds_nothing_after_an_apply_that_has_repaired_or_promoted(each, engine):
    engine.create_source_topic("orders", is_empty=True)
    each.provider_settings = 'problems_are_drift = true\nfailover_managed_by = "OPERATORS"\n'
    each.write(link(engine) + mirror('on_failed = "REBUILD"'))
    each.apply()
    engine.fail_mirror_topic("orders")
    each.apply()
    engine.wait_until_active()
    each.expect_no_drift()
    each.write(link(engine) + mirror('status = "PROMOTED"'))
    each.apply()
    assert each.plan("-refresh-only").code == each.plan().code


@pytest.mark.nightly
def test_the_saved_plan_of_a_tainted_link_ends_no_later_mirror_topic(each, engine, client):
    engine.create_source_topic("orders", is_empty=True)
    each.write(link(engine, 'on_destroy = "FAILOVER"'))
    each.apply()
    each.run("taint", "clusterlink_link.primary")
    each.plan("-out=saved")
    client.create_mirror_topic(
        v1.MirrorTopic(link="from-primary", source_topic="orders"), token=str(uuid4()), seconds=20
    )
    engine.wait_until_active()
    assert each.run("apply", "-json", "saved", check=False).error("Object was changed after the plan")
    each.apply()
