"""Operators take a step between two commands of Terraform. The engine in memory lets a test choose the moment."""

import pytest

from clusterlink_proto import v1
from tests.acceptance import test_operators
from tests.acceptance.test_operators import CHANGED, OPERATORS, copy, runs_idle

pytestmark = pytest.mark.nightly

EDIT = 'timeouts = { update = "3m" }'


def config(names=("orders",), link="", mirror=""):
    return test_operators.config("broker-1:9092", list(names), f'mode = "BIDIRECTIONAL"\n  {link}', mirror)


@pytest.fixture
def pipeline(terraform_of_fake, fake_engine):
    fake_engine.create_source_topic("orders")
    terraform_of_fake.provider_settings = OPERATORS
    terraform_of_fake.write(config())
    terraform_of_fake.apply()
    return terraform_of_fake


def stop(engine, how=v1.MIRROR_TOPIC_STOP_FAILOVER):
    engine.topics["orders"].state, engine.topics["orders"].stop = v1.MIRROR_TOPIC_STATE_STOPPED, how


def mirror_again(engine, direction=v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE, *, paused=False):
    topic = engine.topics["orders"]
    topic.state = v1.MIRROR_TOPIC_STATE_PAUSED if paused else v1.MIRROR_TOPIC_STATE_ACTIVE
    topic.stop, topic.direction, topic.paused = v1.MIRROR_TOPIC_STOP_UNSPECIFIED, direction, paused


def save(pipeline, text):
    pipeline.write(text)
    pipeline.run("plan", "-out=saved.tfplan")


def test_a_promote_is_not_repeated_after_a_restore(pipeline, fake_engine):
    stop(fake_engine, v1.MIRROR_TOPIC_STOP_PROMOTE)
    pipeline.step(config(mirror='status = "PROMOTED"'), {})
    mirror_again(fake_engine)
    pipeline.plan().error("Mirror topic was reversed", 'status = "ACTIVE"')
    pipeline.step(config(mirror='status = "ACTIVE"'), {copy("orders"): "update"})
    pipeline.step(config(mirror='status = "PROMOTED"'), {copy("orders"): "update"})


def test_a_pause_stays_after_an_edit_of_the_stopped_topic_until_the_configuration_asks(pipeline, fake_engine):
    stop(fake_engine)
    pipeline.step(config(mirror=EDIT), {copy("orders"): "update"})
    mirror_again(fake_engine, paused=True)
    runs_idle(pipeline, CHANGED)
    mirror_again(fake_engine)
    pipeline.step(config(mirror='status = "PAUSED"'), {copy("orders"): "update"})
    assert fake_engine.topics["orders"].paused


def test_a_saved_plan_does_not_resume_a_reversed_topic(pipeline, fake_engine):
    mirror_again(fake_engine)
    save(pipeline, config(mirror=EDIT))
    mirror_again(fake_engine, paused=True)
    pipeline.run("apply", "saved.tfplan")
    runs_idle(pipeline, CHANGED)
    assert fake_engine.topics["orders"].paused


def test_saved_plans_of_a_link_are_applied_across_a_failover_and_its_undo(pipeline, fake_engine):
    save(pipeline, config(link=EDIT))
    stop(fake_engine)
    fake_engine.links["dr"].paused = True
    pipeline.run("apply", "saved.tfplan")
    runs_idle(pipeline, CHANGED)
    save(pipeline, config())
    mirror_again(fake_engine, v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL)
    pipeline.run("apply", "saved.tfplan")
    assert fake_engine.links["dr"].paused


@pytest.mark.parametrize("direction", [v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL, v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE])
def test_a_retention_that_was_set_meanwhile_is_applied_afterwards(pipeline, fake_engine, direction):
    stop(fake_engine)
    edited = config(mirror="retention_ms = 864000000")
    pipeline.step(edited, {copy("orders"): "update"})
    mirror_again(fake_engine, direction)
    pipeline.step(edited, {copy("orders"): "update"})
    assert fake_engine.topics["orders"].retention_ms == 864000000


def test_nothing_is_postponed_without_a_disaster(pipeline, fake_engine):
    mirror_again(fake_engine)
    fake_engine.create_source_topic("payments")
    fake_engine.plain_topics.add("payments")
    pipeline.write(config(["orders", "payments"]))
    pipeline.plan().error("TOPIC_EXISTS")


def test_a_postponed_topic_is_changed_and_removed_in_the_state_alone(pipeline, fake_engine):
    fake_engine.links["dr"].state = v1.LINK_STATE_UNAVAILABLE
    both = ["orders", "payments"]
    pipeline.step(config(both), {copy("payments"): "create"})
    pipeline.step(config(both, mirror=EDIT), dict.fromkeys(map(copy, both), "update"))
    pipeline.step(config(mirror=EDIT), {copy("payments"): "delete"})
    assert list(fake_engine.topics) == ["orders"]
