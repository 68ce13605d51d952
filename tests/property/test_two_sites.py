"""The rule for groups at two sites, against a model of both engines."""

import random

import pytest

from clusterlink_engine.model.two_sites import ABSENT, Verdict
from tests.property.two_sites_model import MIRROR, SOURCE, TwoSites
from tests.support import seed

_SITES = (SOURCE, MIRROR)
_STEPS = 150


def _other(site):
    return MIRROR if site == SOURCE else SOURCE


class Story:
    """Random events. The group moves at any time, without waiting for the sync."""

    def __init__(self, chance):
        self.sites, self._chance, self.told = TwoSites(), chance, []

    def tell(self):
        events = {
            self._engine_steps: 12,
            self._engine_dies: 2,
            self._records_arrive: 3,
            self._group_works: 4,
            self._session_ends: 4,
            self._drill: 1,
            self._reset: 1,
            self._deletion: 0.5,
            self._hasty_change: 1,
            self._rest: 1,
        }
        for _ in range(_STEPS):
            (event,) = self._chance.choices(list(events), list(events.values()))
            site = self._chance.choice(_SITES)
            event(site)
            self.told.append(
                f"{event.__name__} {site}: {self.sites.offsets} {self.sites.members} {self.sites.agreement}"
            )
            assert not self.sites.skipped_at(SOURCE), "production would skip records"

    def _engine_steps(self, site):
        for _ in range(self._chance.randint(1, 5)):
            self.sites.step(site)

    def _engine_dies(self, site):
        self.sites.kill(site)

    def _records_arrive(self, site):
        self.sites.produce(self._chance.randint(1, 4))
        if site == MIRROR:
            self.sites.copy_records()

    def _group_works(self, site):
        sites = self.sites
        if site == MIRROR and (not sites.is_working or sites.offsets[MIRROR] == sites.void != ABSENT):
            return  # It would continue where a test has stopped, because the sync has not replaced that yet.
        assert not sites.skipped_at(site), f"the group skips records on the {site}"
        sites.work(site, self._chance.randint(1, 4))

    def _session_ends(self, site):
        self.sites.leave(site)

    def _drill(self, _):
        sites = self.sites
        if sites.is_working and MIRROR not in sites.members:
            sites.drill(writes=self._chance.random() < 0.5, reads=self._chance.randint(0, 9))
        elif not sites.is_working:
            sites.undo()

    def _is_quiet(self):
        """Stop the group, and return whether both sites agree after the sync."""
        self.sites.members.clear()
        self.sites.settle()
        return self.sites.is_working and self.sites.verdict is Verdict.AGREED

    def _stumble(self):
        """Let both engines work and die for a while, and then finish."""
        for _ in range(self._chance.randint(0, 8)):
            self._chance.choice([self._engine_steps, self._engine_dies])(self._chance.choice(_SITES))
        self.sites.settle()

    def _reset(self, site):
        """Reset the group at one site. Both then process the records from there again."""
        sites = self.sites
        if not self._is_quiet() or min(sites.offsets.values()) <= 0:
            return
        offset = self._chance.randrange(min(sites.offsets.values()))
        sites.offsets[site] = offset
        self._stumble()
        assert sites.offsets[SOURCE] == offset, "the reset was undone"
        sites.processed = {each for each in sites.processed if each < offset}
        assert not sites.skipped_at(_other(site)), "the reset has not travelled"

    def _deletion(self, site):
        sites = self.sites
        if self._is_quiet():
            for each in (site, _other(site)):
                sites.offsets[each] = ABSENT
                self._stumble()
            assert set(sites.offsets.values()) == {ABSENT}, "deleted offsets have come back"
            sites.processed, sites.void = set(), ABSENT

    def _hasty_change(self, site):
        """Lower or delete an offset in the middle of a sync. That may conflict, but must not move the group forward."""
        sites = self.sites
        if (
            site not in sites.members
            and sites.offsets[site] > 0
            and (site == SOURCE or sites.offsets[site] != sites.void)
        ):
            sites.offsets[site] = self._chance.randrange(ABSENT, sites.offsets[site])

    def _rest(self, _):
        """Check that the engines come to rest, and that they say why if the sites still differ."""
        sites = self.sites
        sites.settle()
        copies = len(sites.copies)
        sites.settle()
        assert len(sites.copies) == copies, "offsets keep travelling"
        if sites.is_working and not sites.members and not sites.ranges and len(set(sites.offsets.values())) > 1:
            assert sites.verdict in (Verdict.CONFLICT, Verdict.DELETED_ON_SOURCE, Verdict.DELETED_ON_MIRROR)


def test_the_group_skips_no_record():
    for number in range(1500 * seed.EFFORT):
        story = Story(random.Random(f"{seed.SEED}-{number}"))
        try:
            story.tell()
        except AssertionError as error:
            error.add_note("\n".join([f"story {number}", *story.told[-40:]]))
            raise


def _working_at(site, offset):
    sites = TwoSites()
    sites.produce(100)
    sites.copy_records()
    sites.work(site, offset)
    sites.leave(site)
    sites.settle()
    return sites


@pytest.mark.parametrize("site", _SITES)
@pytest.mark.parametrize("dying", _SITES)
@pytest.mark.parametrize("steps", range(8))
def test_an_offset_travels_once_and_never_back_wherever_an_engine_dies(site, dying, steps):
    sites = _working_at(site, 50)
    sites.copies.clear()
    sites.work(site, 10)
    sites.leave(site)
    for engine in (MIRROR, SOURCE):
        for _ in range(steps if engine == dying else 99):
            if sites.step(engine):
                break
        sites.kill(engine)
    sites.settle()
    assert (sites.copies, sites.verdict) == ([(_other(site), 60)], Verdict.AGREED)


@pytest.mark.parametrize("winner", _SITES)
def test_if_both_sites_have_changed_an_offset_only_members_decide(winner):
    sites = _working_at(SOURCE, 50)
    sites.offsets = {SOURCE: 20, MIRROR: 30}
    sites.settle()
    assert (sites.offsets, sites.verdict) == ({SOURCE: 20, MIRROR: 30}, Verdict.CONFLICT)
    wanted = sites.offsets[winner]
    sites.members.add(winner)
    sites.settle()
    assert set(sites.offsets.values()) == {wanted}


def test_a_dead_member_does_not_take_back_the_progress_of_the_other_site():
    sites = _working_at(SOURCE, 50)
    sites.members.add(SOURCE)
    sites.work(MIRROR, 10)
    sites.leave(MIRROR)
    sites.settle()
    sites.leave(SOURCE)
    sites.settle()
    assert set(sites.offsets.values()) == {60}


@pytest.mark.parametrize("writes", [False, True])
def test_a_drill_leaves_production_where_it_is(writes):
    sites = _working_at(SOURCE, 50)
    sites.drill(writes=writes, reads=100)
    sites.settle()
    sites.undo()
    sites.settle()
    assert set(sites.offsets.values()) == {50}


def test_an_offer_that_is_taken_after_a_drill_does_not_make_its_offset_travel():
    sites = _working_at(SOURCE, 50)
    sites.work(MIRROR, 10)
    sites.leave(MIRROR)
    sites.run(MIRROR)
    sites.step(SOURCE)  # It has read the offer.
    sites.drill(writes=False, reads=100)
    sites.undo()
    for _ in range(4):
        sites.step(MIRROR)
    sites.kill(MIRROR)
    sites.run(SOURCE)
    sites.settle()
    assert set(sites.offsets.values()) == {60}
