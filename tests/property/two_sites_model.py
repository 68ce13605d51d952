"""One partition at two active sites: the group, its operators, and both engines, which can die between any two steps."""

from clusterlink_engine.model import two_sites
from clusterlink_engine.model.two_sites import ABSENT, MirrorLog, Receipt, Site, Verdict

SOURCE, MIRROR = "source", "mirror"
_DRILL_RECORDS = 2


class TwoSites:
    """State of both clusters, and the account of what the group has processed.

    Each engine is a generator that yields after each request, so that anything can happen between two of them.
    """

    def __init__(self):
        self.offsets = {SOURCE: ABSENT, MIRROR: ABSENT}
        self.members = set()  # Sites at which the coordinator lists some, dead or alive.
        self.end = self.mirror_end = 0
        self.ranges = []
        self.is_working, self.drills = True, 0
        self.agreement, self.void = None, ABSENT
        self.offer, self.receipt = None, Receipt()
        self.verdict = None
        self.processed = set()
        self.copies = []  # Site and offset of each commit of an engine.
        self._runs = {}

    # Engines.

    def step(self, site):
        """Let the engine of a site send one request, and return whether that has ended a run."""
        if site not in self._runs:
            self._runs[site] = self._run_at_mirror() if site == MIRROR else self._run_at_source()
        if next(self._runs[site], "end") == "end":
            del self._runs[site]
        return site not in self._runs

    def kill(self, site):
        self._runs.pop(site, None)

    def run(self, site):
        while not self.step(site):
            pass

    def settle(self):
        """Let the mirror catch up, and both engines run until nothing is left to do."""
        self.copy_records()
        for site in (MIRROR, SOURCE) * 5:
            self.run(site)

    def _site(self, site):
        return Site(self.offsets[site], site in self.members)

    def _commit(self, site, offset, replaces):
        """Commit as an engine does. It has just read the offset again, and a broker refuses it if there are members."""
        if self.offsets[site] == replaces and site not in self.members:
            self.offsets[site] = offset
            self.copies.append((site, offset))

    def _log(self, source):
        moved = next((end for first, end in self.ranges if first <= source < end), source)
        return MirrorLog(self.mirror_end, min(moved, self.mirror_end), self.ranges)

    def _run_at_mirror(self):
        drills, source = self.drills, self._site(SOURCE)
        yield
        receipt = self.receipt
        yield
        mirror = self._site(MIRROR)
        yield
        if not self._is_same_mirror(drills):
            return
        known = self.agreement or two_sites.first_agreement(mirror.offset, receipt, is_void=mirror.offset == self.void)
        self.verdict, self.agreement, offer = two_sites.at_mirror(
            known, source, receipt, mirror, self._log(source.offset)
        )
        yield
        self.offer = offer
        yield
        if self.verdict is Verdict.COPY and self._is_same_mirror(drills):
            self._commit(MIRROR, self.agreement.copying[1], mirror.offset)
            yield
            offset = self.offsets[MIRROR]
            yield
            if self._is_same_mirror(drills):
                self.agreement = two_sites.confirmed(self.agreement, offset)

    def _is_same_mirror(self, drills):
        return self.is_working and drills == self.drills

    def _run_at_source(self):
        offer = self.offer
        yield
        source = self._site(SOURCE)
        yield
        self.receipt = two_sites.at_source(self.receipt, offer, source)
        if self.receipt.is_pending:
            yield
            self._commit(SOURCE, self.receipt.offset, source.offset)
            yield
            source = self._site(SOURCE)
            yield
            self.receipt = two_sites.at_source(self.receipt, None, source)

    # Applications and operators.

    def produce(self, count):
        self.end += count

    def copy_records(self):
        if self.is_working:
            self.mirror_end = max(self.mirror_end, self.end)

    def production_at(self, site):
        """Return the offsets at which a site has records of production."""
        if site == SOURCE:
            return set(range(self.end))
        return set(range(min(self.end, self.mirror_end))).difference(*(range(*each) for each in self.ranges))

    def skipped_at(self, site):
        """Return the records of production that the group would skip if it started at a site now."""
        return {offset for offset in self.production_at(site) if offset < self.offsets[site]} - self.processed

    def work(self, site, count):
        """Process some records, and commit. The member stays listed until `leave`, also if it has died."""
        self.members.add(site)
        start, end = max(self.offsets[site], 0), self.end if site == SOURCE else self.mirror_end
        self.offsets[site] = max(min(start + count, end), start)
        self.processed |= self.production_at(site).intersection(range(start, self.offsets[site]))

    def leave(self, site):
        self.members.discard(site)

    def drill(self, *, writes, reads):
        """Fail the mirror over, and let a test write and read. Nothing of that counts as processed."""
        self.is_working = False
        if writes:
            self.ranges = [*self.ranges, (self.mirror_end, self.mirror_end + _DRILL_RECORDS)]
            self.mirror_end += _DRILL_RECORDS
        self.offsets[MIRROR] = min(max(self.offsets[MIRROR], 0) + reads, self.mirror_end)

    def undo(self):
        """Continue the mirror with its diverged ranges. That deletes what its engine has stored about groups."""
        self.is_working, self.drills = True, self.drills + 1
        self.agreement, self.void = None, self.offsets[MIRROR]
