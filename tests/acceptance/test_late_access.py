"""A user or an ACL that the same apply has created reaches the brokers late."""

import time

import pytest
from confluent_kafka.admin import ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from tests.acceptance.terraform import Terraform
from tests.acceptance.test_life import mirror
from tests.support import rights, topics
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly


def test_one_apply_is_enough(tmp_path, resident, secured_clusters, start_engine, topic_name):
    (source, _), engine = secured_clusters, start_engine()
    there = source.bootstrap_servers
    topics.create(there, topic_name)
    terraform = Terraform(tmp_path / "work", tmp_path / "no-plugins", engine.endpoint, resident.reattach)
    terraform.write(f"""
resource "clusterlink_link" "primary" {{
  name = "link"
  remote_cluster = {{
    bootstrap_servers = ["{source.sasl_bootstrap_servers}"]
    security_protocol = "SASL_PLAINTEXT"
    sasl              = {{ mechanism = "SCRAM-SHA-256", username = "late", password = "s" }}
  }}
}}
{mirror(source=topic_name)}""")
    arguments = ("apply", "-json", "-auto-approve", "-input=false")
    process = terraform.start(*arguments)
    time.sleep(15)  # The delay is the fault under test: the user is created after the apply has begun.
    admin = topics.admin(there)
    user = UserScramCredentialUpsertion("late", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"s")
    admin.alter_user_scram_credentials([user])["late"].result(30)
    wait_until(lambda: "link" in engine.run("link", "list").stdout.split() or process.poll() is not None, "the link")
    for right in rights.remote(topic_name):  # The first one lets the link see the topic, but not its settings.
        time.sleep(4)
        rights.grant(there, "late", [right])
    applied = terraform.finish(process, arguments)
    assert applied.code == 0, applied.output
    engine.wait_until_caught_up(topic_name, source)
