"""Rules for the connection to a cluster of a link."""

from collections.abc import Iterator

from clusterlink_engine.admin.cluster_identity import HOW_TO_TELL
from clusterlink_engine.admin.connectivity import HOW_TO_ADVERTISE
from clusterlink_engine.base.errors import AuthenticationFailedError
from clusterlink_engine.checks.facts.link.observed import Bootstrap, Brokers, Identity, Unchecked, Version
from clusterlink_engine.checks.finding import Finding, Requirement, Severity
from clusterlink_engine.checks.permissions import AUTHENTICATION, Feature
from clusterlink_engine.checks.rule import rule


@rule(Unchecked, "NOT_CHECKED")
def observed(facts: Unchecked) -> Iterator[Finding]:
    """Check that each requirement of a link could be observed. If not, it is unknown, and never counts as met."""
    yield facts.need.found("NOT_CHECKED", Severity.UNKNOWN, facts.reason)


@rule(Bootstrap, "BOOTSTRAP_SERVERS")
def bootstrap_servers(facts: Bootstrap) -> Iterator[Finding]:
    """Check that all bootstrap servers respond."""
    need = Requirement("bootstrap servers", facts.side, Feature.RECORDS, is_required=True)
    failures = [str(error) for error in facts.errors if error and not isinstance(error, AuthenticationFailedError)]
    if failures:
        severity = Severity.WARNING if len(failures) < len(facts.errors) else Severity.ERROR
        yield need.found("BOOTSTRAP_SERVERS", severity, " ".join(failures))
    else:
        yield need.found("BOOTSTRAP_SERVERS", Severity.OK, ", ".join(facts.grantee.bootstrap_servers))


@rule(Bootstrap, "AUTHENTICATION")
def authentication(facts: Bootstrap) -> Iterator[Finding]:
    """Check that a cluster accepts the credentials."""
    need = Requirement(AUTHENTICATION, facts.side, Feature.RECORDS, is_required=True)
    if refusals := [error for error in facts.errors if isinstance(error, AuthenticationFailedError)]:
        yield need.found("AUTHENTICATION", Severity.ERROR, str(refusals[0]))
    elif all(facts.errors):
        yield need.found("AUTHENTICATION", Severity.UNKNOWN, f"the {facts.side} cluster is unreachable")
    else:
        yield need.found("AUTHENTICATION", Severity.OK, f"as {facts.grantee.principal}")


@rule(Version, "KAFKA_VERSION")
def version(facts: Version) -> Iterator[Finding]:
    """Check that a cluster offers the requests that the features of the link need."""
    if facts.lacks is not None:
        yield facts.need.found("KAFKA_VERSION", Severity.ERROR, facts.lacks)
    elif facts.need.is_required:
        yield facts.need.found("KAFKA_VERSION", Severity.OK)


@rule(Brokers, "ADVERTISED_BROKERS")
def advertised_brokers(facts: Brokers) -> Iterator[Finding]:
    """Check that all brokers are reachable at their advertised addresses."""
    if facts.failures:
        # A link can start as long as one broker is reachable.
        need = facts.need._replace(is_required=len(facts.failures) == len(facts.addresses))
        yield need.found("ADVERTISED_BROKERS", Severity.ERROR, " ".join([*facts.failures, HOW_TO_ADVERTISE]))
    else:
        yield facts.need.found("ADVERTISED_BROKERS", Severity.OK, ", ".join(facts.addresses))


@rule(Identity, "CLUSTER_ID")
def cluster_id(facts: Identity) -> Iterator[Finding]:
    """Check that the remote cluster is the expected one, and is not the local cluster. A prefix makes that a warning."""
    found, severity = facts.cluster_id, Severity.ERROR
    if facts.is_unexpected:
        text = f"the cluster id is {found or '(none)'}, but {facts.expected} was expected; check the bootstrap servers"
    elif facts.is_local and facts.has_prefix:
        text, severity = (
            f"{found} is the local cluster itself, so the link copies nothing to another site",
            Severity.WARNING,
        )
    elif facts.is_local is None and not facts.has_prefix:
        text = f"{found} may be the local cluster itself: {HOW_TO_TELL}"
    elif facts.is_local:
        text = f"{found} is the local cluster itself; a mirror topic would have the name of its source"
    else:
        text, severity = found, Severity.OK
    yield facts.need.found("CLUSTER_ID", severity, text)
