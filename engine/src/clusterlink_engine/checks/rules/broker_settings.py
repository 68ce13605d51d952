"""Rules for the clocks and settings of brokers."""

from collections.abc import Iterator

from clusterlink_engine.checks.facts.link.observed import (
    AUTO_CREATE,
    DELETE_TOPICS,
    REQUEST_BYTES,
    BrokerSetting,
    Clock,
)
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.setting_limits import MAX_BYTES

_CLOCK_SECONDS = 5.0


@rule(Clock, "CLOCK")
def clock(facts: Clock) -> Iterator[Finding]:
    """Check that the clocks of a cluster and the engine agree, as timestamps, retention and start times assume."""
    # The clock was read at an unknown time between request and response.
    difference = max(facts.reported - facts.received_at, facts.sent_at - facts.reported)
    if difference > _CLOCK_SECONDS:
        way = "ahead of" if facts.reported > facts.received_at else "behind"
        yield facts.need.found(
            "CLOCK", Severity.WARNING, f"the controller's clock is {difference:.0f} s {way} the engine's"
        )
    else:
        text = f"the clocks of the controller and the engine differ by less than {_CLOCK_SECONDS:g} s"
        yield facts.need.found("CLOCK", Severity.OK, text)


@rule(BrokerSetting, "BROKER_SETTING")
def broker_setting(facts: BrokerSetting) -> Iterator[Finding]:
    """Check that local brokers create no topics on first use, delete topics, and accept the batches of the sources."""
    name, value, severity = facts.need.name, facts.value, Severity.WARNING
    if (name, value) == (AUTO_CREATE, "true"):
        text = (
            f"{value}: a client that uses a mirror topic before it exists creates a normal topic of that name, and the "
            "mirror topic cannot be created"
        )
    elif (name, value) == (DELETE_TOPICS, "false"):
        text = f"{value}: the engine cannot delete mirror topics"
    elif name == REQUEST_BYTES and facts.largest_batch > whole_number(value):
        size = f"{facts.largest_batch} bytes ({MAX_BYTES})"
        text = f"{value}: a source topic allows batches of {size}, which this cluster rejects"
    else:
        text, severity = value, Severity.OK
    yield facts.need.found("BROKER_SETTING", severity, text)
