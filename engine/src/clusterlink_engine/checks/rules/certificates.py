"""Rules for the expiry of certificates."""

from collections.abc import Iterator
from datetime import UTC, datetime

from clusterlink_engine.base.printable import counted, duration, some_of
from clusterlink_engine.checks.facts.certificates import Certificates
from clusterlink_engine.checks.facts.status import RouteNow
from clusterlink_engine.checks.finding import Finding, Requirement, Severity
from clusterlink_engine.checks.permissions import Feature
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.security.validity import CA, CALLER, SERVER, Expiry, due

_CODE = "CERTIFICATE_EXPIRES"
_NOUNS = {CA: "CA certificate", SERVER: "server certificate", CALLER: "client certificate"}
_MAX_NAMED, _MAX_PLACES = 8, 3


@rule(Certificates, _CODE)
def certificates_last(facts: Certificates) -> Iterator[Finding]:
    """Check that no certificate expires within 21 days."""
    # Many brokers or gateways can have the same certificate.
    same: dict[tuple[int, str], list[Expiry]] = {}
    for expiry in due(facts.found, facts.now):
        same.setdefault((expiry.at, expiry.subject), []).append(expiry)
    if same:
        sentences = [_sentence(uses, facts.now) for uses in list(same.values())[:_MAX_NAMED]]
        if more := len(same) - len(sentences):
            sentences.append(f"The metrics name {counted(more, 'more certificate')}.")
        text = f"{' '.join(sentences)} Renew {'it' if len(same) == 1 else 'them'}."
        # Open connections outlive an expiry, and other rules report those that fail. So this is never an error.
        need = Requirement("certificates", facts.side, Feature.RECORDS)
        yield Finding(_CODE, Severity.WARNING, text, state=_CODE, requirement=need)


@rule(RouteNow, _CODE)
def gateway_certificates_last(now: RouteNow) -> Iterator[Finding]:
    """Check that no certificate of a gateway expires within 21 days."""
    yield from certificates_last.judge(Certificates(now.certificates, now.at / 1000))


def _sentence(uses: list[Expiry], now: float) -> str:
    first = uses[0]
    places = {
        use.use + (f" at {use.address}" if use.address else "") + (f" of {use.holder}" if use.holder else "")
        for use in uses
    }
    date = f"{datetime.fromtimestamp(max(first.at, 0), UTC):%Y-%m-%d %H:%M} UTC"
    end = f"expires in {duration(first.at - now)}, on {date}" if first.at > now else f"expired on {date}"
    return (
        f'The {_NOUNS.get(first.kind, "certificate")} "{first.subject}" ({some_of(sorted(places), _MAX_PLACES)}) {end}.'
    )
