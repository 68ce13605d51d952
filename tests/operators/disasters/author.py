"""Draw a play from a seed: some episodes that users know, with accidents between any two of their steps."""

import random

from tests.operators.disasters.sites import CHAIN, EAST, NORTH, PAIR, SCENES, TWO_STANDBYS, WEST
from tests.operators.snapshot import LINK

FOLLOW = "follow the advice"
END_OF_SETUP = "wait for the offsets"

_ACCIDENTS = 0.35  # Chance of an accident after a step, and of another one after that.
_ALL = f"--link {LINK} --all --together"


def draw(seed):
    """Return the lines of a play. They depend on nothing but the seed."""
    return list(_Author(random.Random(seed)).lines())


class _Author:
    def __init__(self, chance):
        self._chance = chance
        self._scene = self._one_of({PAIR: 3, CHAIN: 1, TWO_STANDBYS: 1})
        self._standbys = list(SCENES[self._scene])
        self._topics = ["shop-1", "shop-2"]
        self._has_filter = self._scene != PAIR or self._happens(0.7)
        self._has_failed_over = False
        self._paused = set()

    def _happens(self, chance):
        return self._chance.random() < chance

    def _one_of(self, weights):
        return self._chance.choices(list(weights), list(weights.values()))[0]

    def _topic(self):
        return self._chance.choice(self._topics)

    def lines(self):
        yield from self._setup()
        for _ in range(self._one_of({1: 3, 2: 1})):
            episode = self._one_of({self._disaster: 5, self._drill: 3, self._round_trip: 1, self._migration: 1})
            yield from self._accidents()
            for line in episode():
                yield line
                yield from self._accidents()
            if episode == self._migration:
                return
            yield FOLLOW
            self._has_failed_over, self._paused = False, set()

    def _setup(self):
        yield f"scene {self._scene}"
        yield "create shop-1"
        yield f"create shop-2 {self._one_of({'partitions=2': 3, 'cleanup.policy=compact': 1})}"
        yield from (f"write {topic}" for topic in self._topics)
        yield "read 2"
        for site, source in SCENES[self._scene].items():
            # Short intervals only save time.
            words = "--config consumer.offset.sync.ms=1000,metadata.max.age.ms=1000"
            has_filter = self._has_filter and source == EAST  # A filter selects no mirror topics.
            words += " --include-topics 'shop-*'" * has_filter + " --include-groups '*'" * self._happens(0.5)
            yield f"{site}: clusterlink link create {LINK} --remote-bootstrap-server ${source.upper()} {words}"
            if source != EAST:
                yield f"wait for the copies at {source}"
            for topic in () if has_filter else self._topics:
                yield f"{site}: clusterlink mirror create {topic} --link {LINK}"
        yield END_OF_SETUP

    # Episodes. Each begins with production at east.

    def _disaster(self):
        yield f"write {self._topic()}"
        site = self._one_of({WEST: 4, NORTH: self._scene != PAIR})
        yield from self._outage(site)
        yield from self._failover(site)

    def _outage(self, site):
        yield f"cut {EAST} off"
        if SCENES[self._scene][site] != EAST:
            yield f"cut {WEST} off"
        yield f"write {self._topic()}"
        if self._happens(0.1):
            yield f"kill {EAST}"

    def _failover(self, site):
        self._has_failed_over = True
        yield from self._command(site, f"failover {LINK}")
        yield f"write {self._topic()}"
        yield f"read {self._chance.randint(1, 9)}"
        yield from (f"repair {source}" for source in dict.fromkeys(SCENES[self._scene].values()))
        yield from self._at_the_old_site()
        if self._happens(0.1):
            yield f"expire {self._topic()} on {EAST}"
        if self._happens(0.2):
            yield from self._command(site, f"replay {LINK}")
        if self._happens(0.7):
            yield from self._command(site, f"failback {LINK}")
            self._has_failed_over = False
            yield f"write {self._topic()}"
            if self._happens(0.5):
                yield from self._command(site, f"replay {LINK}")

    def _at_the_old_site(self):
        forms = {"write {}": 3, "forget a producer of {}": 2, "forget an idle client of {}": 2, "": 3}
        if form := self._one_of(forms):
            yield f"{form.format(self._topic())} on {EAST}"

    def _drill(self):
        site = self._chance.choice(self._standbys)
        yield from self._command(site, f"failover {LINK} --drill")
        yield f"write {self._topic()} on {site}"
        if self._happens(0.5):
            yield f"read as a test on {site}"
        yield f"write {self._topic()}"
        is_undone = self._happens(0.7)
        if is_undone:
            yield from self._command(site, f"failover {LINK} --undo")
        if not is_undone or self._happens(0.4):
            yield from self._outage(site)
            yield from self._failover(site)

    def _round_trip(self):
        yield f"{WEST}: clusterlink link update {LINK} --mode BIDIRECTIONAL"
        for direction in ("LOCAL_TO_REMOTE", "REMOTE_TO_LOCAL"):
            yield from self._command(WEST, f"mirror reverse-and-start {_ALL} --direction {direction}")
            yield f"write {self._topic()}"
            yield f"read {self._chance.randint(1, 9)}"

    def _migration(self):
        yield f"write {self._topic()}"
        yield from self._command(WEST, f"mirror promote {_ALL}")
        yield f"write {self._topic()}"
        yield from self._at_the_old_site()

    def _command(self, site, words):
        if self._happens(0.1):
            yield f"kill the engine {self._chance.choice([0.2, 0.5, 1, 2])} s into the next command"
        yield f"{site}: clusterlink {words}"

    # Accidents.

    def _accidents(self):
        while self._happens(_ACCIDENTS):
            site, topic = self._chance.choice(self._standbys), self._topic()
            # A link without a filter owes no copy of a new topic at its source.
            may_create = (self._has_filter or self._has_failed_over) and self._scene != CHAIN
            line = self._one_of(
                {
                    f"write {topic}": 3,
                    f"read {self._chance.randint(1, 9)}": 3,
                    f"grow {topic}": 1.5,
                    "create": 1.5 * may_create,
                    f"write {topic} on {site}": 1.5,
                    f"start a slow producer of {topic}": 1,
                    f"kill the engine of {site}": 1,
                    f"{site}: clusterlink link pause {LINK}": 1 * (site not in self._paused),
                    f"{site}: clusterlink link resume {LINK}": 4 * (site in self._paused),
                }
            )
            if line == "create":
                self._topics.append(f"shop-{len(self._topics) + 1}")
                yield f"create {self._topics[-1]}"
                line = f"write {self._topics[-1]}"
            elif " link " in line:
                self._paused ^= {site}
            yield line
