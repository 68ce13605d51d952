"""Rules for the settings of the engine that affect a link."""

from collections.abc import Iterator

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.facts.link.observed import Secrets, Writing
from clusterlink_engine.checks.finding import Finding, Requirement, Severity
from clusterlink_engine.checks.permissions import WITHOUT_MARKERS, Feature
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model.states import WriteGuardMethod
from clusterlink_engine.state.keyring import HOW_TO_MAKE_ONE


@rule(Writing, "GAP_FILLING")
def gap_filling(facts: Writing) -> Iterator[Finding]:
    """Check that the settings of the engine let it fill gaps with markers."""
    if facts.gap_filling == "transactions":
        need = Requirement("replication.gap_filling", Side.LOCAL, Feature.MARKERS)
        yield need.found("GAP_FILLING", Severity.WARNING, f"with this setting, {WITHOUT_MARKERS}")


@rule(Writing, "WRITE_GUARD")
def write_guard(facts: Writing) -> Iterator[Finding]:
    """Check that other clients cannot write to mirror topics."""
    severity, text = Severity.WARNING, "foreign writes to mirror topics are detected, not prevented"
    if facts.uses_iam:
        text += (
            ", because ACLs have no effect on IAM identities; to prevent them, deny kafka-cluster:WriteData on these "
            "topics in the policies of other clients"
        )
    elif facts.write_guard is WriteGuardMethod.ACL:
        severity, text = Severity.OK, "an ACL denies foreign writes to mirror topics"
    elif facts.write_guard is None:
        severity, text = Severity.UNKNOWN, "unknown until the first link exists"
    else:
        text += "; to prevent them, add the engine's user to super.users"
    yield Requirement("super user", Side.LOCAL, "write guard").found("WRITE_GUARD", severity, text)


@rule(Secrets, "STATE_KEY")
def state_key(facts: Secrets) -> Iterator[Finding]:
    """Check that the engine can encrypt the secrets of a new link."""
    if facts.exist and not facts.can_encrypt:
        need = Requirement("key for the link's secrets", Side.LOCAL, Feature.STATE, is_required=True)
        yield need.found("STATE_KEY", Severity.ERROR, HOW_TO_MAKE_ONE)
