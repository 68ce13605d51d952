"""Which offset travels when a group moves between two active sites. Pure.

The group has two offsets for one partition: on the *source* at one site, and on its *mirror* at the other. Each site has an
engine that writes only to its own cluster. Only an offset that an application or an operator has changed travels, and
only once. A copy never travels back.

The engine of the mirror decides for both, because only it knows where the mirror is exact. It stores an `Agreement`, and
whatever differs from that has changed. It copies a changed offset of the source itself. For a changed offset of the mirror
it publishes an `Offer`. The engine of the source takes that only if its offset is still the one that the offer replaces, and
publishes a `Receipt`:

    source  mirror  agreement
      50      50     50, 50
      50      60     50, 50    the group has worked on the mirror: offer 60 in place of 50
      60      60     50, 50    receipt 1 says that this 60 is a copy
      10      60     60, 60    an operator has reset the source
      10      10     10, 10

Kafka cannot commit an offset and such a note together. So each engine announces a commit, sends it, and confirms it. If it
dies before the confirmation, and an operator restores exactly the previous offset before it is back, it copies again.
"""

from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from clusterlink_engine.model.spans import Span
from clusterlink_engine.model.stored import Stored

ABSENT = -1
"""Offset of a group that has none."""

# No offset equals this one, so the mirror counts as changed until a receipt arrives.
_SUPERSEDED = -2


class Agreement(Stored):
    """Offsets of one partition that need not travel, because they are copies or were copied."""

    source: int = ABSENT
    mirror: int = ABSENT
    receipt: int = 0
    """Number of the last receipt that it accounts for."""
    has_offered: bool = False
    """Whether an offer was made since the mirror has begun or continued."""
    copying: tuple[int, int] | None = None
    """Offset of the source, and the one that the engine is about to commit for it on the mirror."""

    def on(self, source: int, mirror: int) -> "Agreement":
        """Return the agreement on other offsets."""
        return Agreement(source=source, mirror=mirror, receipt=self.receipt, has_offered=self.has_offered)


class Offer(NamedTuple):
    """Request to commit `offset` on the source. It is valid only while the last receipt has the number `after`."""

    offset: int
    replaces: int
    after: int


class Receipt(NamedTuple):
    """Response to an offer. `offset` is ABSENT if it was declined. While it `is_pending`, the commit may be under way.

    `before_drill` is the offset that the source had when a drill began at its site. It is set until that offset is back.
    """

    number: int = 0
    offset: int = ABSENT
    replaces: int = ABSENT
    is_pending: bool = False
    before_drill: int | None = None


class Site(NamedTuple):
    """What one site has of a group."""

    offset: int
    has_members: bool = False


class MirrorLog(NamedTuple):
    """Partition of a working mirror.

    Attributes:
        end: Its log end.
        copy: Offset that the group gets there for its offset on the source. It differs if the mirror lacks that one.
        ranges: Diverged ranges.
        head: Offsets before its start that the source still has.
    """

    end: int
    copy: int
    ranges: Sequence[Span] = ()
    head: Span = (0, 0)


class Verdict(Enum):
    """What the engine of the mirror finds for one partition."""

    AGREED = auto()
    COPY = auto()
    OFFER = auto()
    WAIT = auto()
    """A later look decides."""
    BOTH_WORK = auto()
    CONFLICT = auto()
    """Both sites have changed the offset, and neither has members."""
    NOT_EXACT = auto()
    """The group has passed records on the mirror that only the source has."""
    DELETED_ON_SOURCE = auto()
    DELETED_ON_MIRROR = auto()


class Decision(NamedTuple):
    """Verdict, with the agreement to store before anything is committed or published."""

    verdict: Verdict
    agreement: Agreement
    offer: Offer | None = None


def first_agreement(mirror: int, receipt: Receipt, *, is_void: bool) -> Agreement:
    """Return the agreement of a new or continued mirror. An offset `is_void` if a drill or the engine has left it."""
    return Agreement(mirror=mirror if is_void else ABSENT, receipt=receipt.number)


def at_mirror(agreement: Agreement, source: Site, receipt: Receipt, mirror: Site, log: MirrorLog) -> Decision:
    """Decide for one partition. `source` must have been read before `receipt`."""
    agreement = confirmed(agreement, mirror.offset)
    if receipt.number != agreement.receipt:
        if receipt.is_pending and source.offset == receipt.replaces:
            return Decision(Verdict.WAIT, agreement)
        agreement = _with_receipt(agreement, receipt, source.offset)
        if source.offset != receipt.offset:  # It may have been read before the other engine's commit.
            return Decision(Verdict.WAIT, agreement)
    if source.offset == mirror.offset:
        agreement = agreement.on(source.offset, mirror.offset)
    if source.has_members and mirror.has_members:
        return Decision(Verdict.BOTH_WORK, agreement)
    if source.offset != agreement.source and mirror.offset != agreement.mirror:
        if source.has_members:
            agreement = agreement.on(agreement.source, mirror.offset)
        elif mirror.has_members:
            agreement = agreement.on(source.offset, _SUPERSEDED)
        else:
            return Decision(Verdict.CONFLICT, agreement)
    if mirror.offset != agreement.mirror:
        return _to_source(agreement, source, mirror, log)
    return _to_mirror(agreement, source, mirror, log)


def confirmed(agreement: Agreement, mirror: int) -> Agreement:
    """Return the agreement after a commit that was announced. `mirror` is the offset that the mirror has now."""
    if agreement.copying is None:
        return agreement
    source, copy = agreement.copying
    if mirror == copy:
        return agreement.on(source, copy)
    return agreement.on(agreement.source, agreement.mirror)


def _with_receipt(agreement: Agreement, receipt: Receipt, source: int) -> Agreement:
    is_taken = source == receipt.offset if receipt.is_pending else receipt.offset != ABSENT
    counted = agreement.model_copy(update={"receipt": receipt.number})
    # After a drill, the receipt can belong to an earlier offer. The offset left by the drill must not count as progress.
    return counted.on(receipt.offset, receipt.offset) if is_taken and agreement.has_offered else counted


def _to_mirror(agreement: Agreement, source: Site, mirror: Site, log: MirrorLog) -> Decision:
    """Decide for a mirror whose offset has not changed."""
    if source.offset == ABSENT:
        verdict = Verdict.AGREED if mirror.offset == ABSENT else Verdict.DELETED_ON_SOURCE
        return Decision(verdict, agreement.on(ABSENT, mirror.offset))
    if mirror.offset == log.copy:
        return Decision(Verdict.AGREED, agreement.on(source.offset, mirror.offset))
    if mirror.offset == ABSENT and source.offset == agreement.source:
        return Decision(Verdict.DELETED_ON_MIRROR, agreement)
    if mirror.has_members:
        return Decision(Verdict.WAIT, agreement)
    # The source need not have changed: a copy that was cut to the end of the mirror follows that end.
    return Decision(Verdict.COPY, agreement.model_copy(update={"copying": (source.offset, log.copy)}))


def _to_source(agreement: Agreement, source: Site, mirror: Site, log: MirrorLog) -> Decision:
    """Decide for a mirror whose offset has changed, while that of the source has not."""
    if mirror.offset == ABSENT:
        return Decision(Verdict.DELETED_ON_MIRROR, agreement.on(source.offset, ABSENT))
    # A running consumer is often ahead of the last known log end. Any other offset beyond it may be of other records.
    if mirror.offset > log.end and not mirror.has_members:
        return Decision(Verdict.WAIT, agreement)
    offset = min(mirror.offset, log.end)
    # A group without an offset on the source has begun on the mirror, so the records before that were never its own.
    missed = log.ranges if source.offset == ABSENT else [*log.ranges, log.head]
    if any(max(first, source.offset) < min(end, offset) for first, end in missed):
        return Decision(Verdict.NOT_EXACT, agreement)
    if offset == source.offset:
        return Decision(Verdict.WAIT, agreement)
    offering = agreement.model_copy(update={"has_offered": True})
    return Decision(Verdict.OFFER, offering, Offer(offset, source.offset, agreement.receipt))


def at_source(receipt: Receipt, offer: Offer | None, source: Site) -> Receipt:
    """Return the receipt to publish. If it is pending, commit its offset, and then call this again without an offer."""
    if receipt.before_drill is not None:
        return receipt
    if receipt.is_pending:
        return Receipt(receipt.number, receipt.offset if source.offset == receipt.offset else ABSENT)
    if offer is None or offer.after != receipt.number:
        return receipt
    if offer.replaces != source.offset:  # Otherwise the offer would become valid again if that offset returned.
        return Receipt(receipt.number + 1)
    if source.has_members:
        return receipt
    return Receipt(receipt.number + 1, offer.offset, offer.replaces, is_pending=True)
