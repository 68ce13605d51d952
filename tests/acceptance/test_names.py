"""Regular expressions and mirror topics with names of the user's choice, with the real Terraform and engine."""

import pytest

from clusterlink_proto import v1
from tests.acceptance.terraform import blamed
from tests.support import topics

pytestmark = pytest.mark.nightly

LINK, MIRROR = "clusterlink_link.x", "clusterlink_mirror_topic.x"


def _link(servers, extra=""):
    return f"""
resource "clusterlink_link" "x" {{
  name           = "x"
  remote_cluster = {{ bootstrap_servers = [{servers}] }}
  {extra}
}}
"""


def _mirror(source, extra=""):
    return f"""
resource "clusterlink_mirror_topic" "x" {{
  link         = clusterlink_link.x.name
  source_topic = "{source}"
  {extra}
}}
"""


def _groups(pattern):
    entry = f'{{ name = "{pattern}", pattern_type = "REGEX", filter_type = "INCLUDE" }}'
    return f"consumer_offset_sync = {{ enable = true, group_filters = [{entry}] }}"


def test_a_plan_checks_patterns_also_if_the_address_is_unknown(terraform, engine):
    known = f'"{engine.remote_bootstrap}"'
    data = f'resource "terraform_data" "x" {{ input = {known} }}\n'
    for servers in (known, "terraform_data.x.output"):
        terraform.write(data + _link(servers, _groups("(?!tmp).*")))
        assert blamed(terraform.plan().error("RE2 has no look-around")).startswith("consumer_offset_sync")
    config = data + _link(
        "terraform_data.x.output", _groups("app-[0-9]+") + '\n  topic_prefix = "eu-central-1-primary."'
    )
    terraform.step(config, {"terraform_data.x": "create", LINK: "create"})
    terraform.write(config.replace("[0-9]+", "[0-9"))
    terraform.plan().error("not a valid regular expression")


def test_the_life_of_a_mirror_topic_with_another_name(terraform, engine, client, topic_name):
    engine.create_source_topic(topic_name)
    link, first, second = _link(f'"{engine.remote_bootstrap}"'), f"one.{topic_name}", f"two.{topic_name}"
    terraform.step(link + _mirror(topic_name, f'name = "{first}"'), {LINK: "create", MIRROR: "create"})
    assert terraform.state[MIRROR]["id"] == f"x/{first}"
    assert not topics.exists(engine.local_bootstrap, topic_name)
    engine.wait_until_active()

    config = link + _mirror(topic_name, f'name = "{second}"')
    warnings = terraform.step(config, {MIRROR: "replace"}).diagnostics("warning")
    assert {one["summary"] for one in warnings} == {"Topic keeps unlimited retention"}
    terraform.run("state", "rm", MIRROR)
    terraform.write(link + _mirror(topic_name))
    terraform.plan().error(second, "can have only one")
    terraform.run("import", "-input=false", MIRROR, f"x/{second}")
    assert f'set name = "{second}"' in terraform.plan().output.replace('\\"', '"')
    terraform.write(config)
    terraform.expect_no_changes()

    engine.wait_until_active()
    client.delete_mirror_topic(second, "x", v1.TOPIC_DISPOSAL_KEEP_TOPIC, seconds=60)
    terraform.step(config, {MIRROR: "create"})
    terraform.step(link + _mirror(topic_name, f'name = "{second}"\n  status = "PROMOTED"'), {MIRROR: "update"})


def test_a_name_can_be_unknown_and_the_default_can_be_spelled_out(terraform, engine, topic_name):
    engine.create_source_topic(topic_name)
    link = _link(f'"{engine.remote_bootstrap}"', 'topic_prefix = "p."')
    data = f'resource "terraform_data" "x" {{ input = "p.{topic_name}" }}\n'
    terraform.write(data + link + _mirror(topic_name, "name = terraform_data.x.output"))
    terraform.apply()
    terraform.write(data + link + _mirror(topic_name))
    terraform.expect_no_changes()
    terraform.write(data.replace("p.", "q.") + link + _mirror(topic_name, "name = terraform_data.x.output"))
    terraform.apply()
    terraform.expect_no_changes()
    assert terraform.state[MIRROR]["id"] == f"x/q.{topic_name}"
