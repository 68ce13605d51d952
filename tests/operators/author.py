"""Draw the steps of a play while it runs. The author steers toward pairs that are missing, and lets accidents happen."""

import itertools

from tests.operators import repertoire
from tests.operators.events import DAY_MS
from tests.operators.pairs import holding
from tests.operators.preparing import Preparer
from tests.operators.repertoire import NEEDS, OPTIONS, TERRAFORM, UNDO
from tests.operators.scenes import TWO_SITES
from tests.operators.snapshot import GROUP_FILTERS, LINK, LOCAL, REMOTE, ROUTE, TOPIC_FILTERS

_ACCIDENTS = 0.3  # Chance of an outside event before a move.
_FLAGS = 0.15  # Chance of each flag that was played already.
_WRONG_ADDRESS = 0.15  # Chance that the first attempt to create the link names the local cluster.
_GROUP_WORKS = 0.5  # Chance that the group works before a move, and after it.
_UNPREPARED = 0.05  # Chance of a move that does not care about the snapshot.

# These change the state before any other move can be made in it.
_LAST = ("link delete", "mirror delete", "mirror delete --delete-topic", "mirror failover", "mirror promote")
_REQUIRED = ("--remote-bootstrap-server", "--link", "--advertise")


class Author:
    """Source of the steps of one play. It counts them in `pairs`."""

    def __init__(self, play, random, pairs):
        self._play, self._random, self._pairs = play, random, pairs
        self._scene = play.stage.scene
        self._prepare = Preparer(play)
        self._numbers = itertools.count(1)
        self._tried = []

    @property
    def _snapshot(self):
        return self._play.snapshot

    def steps(self, count):
        """Yield about this many steps. Each must be played before the next one is drawn."""
        for line in self._story(count):
            yield line
            self._pairs.count(self._play)

    def _story(self, count):
        option, move = self._random.choice(self._fitting(self._pairs.missing))
        yield from self._new_link(option)
        while self._snapshot.link and len(self._play.steps) < count and len(self._tried) < 2 * count:
            yield from self._pursue(option, move)
            self._tried.append((option, move))
            if self._snapshot.link:
                option, move = self._next_goal(is_ending=len(self._play.steps) > count - 5)

    # Goals.

    def _fits(self, words):
        return repertoire.fits(self._scene, words)

    def _fitting(self, pairs):
        """Return those of some pairs that the scene allows. If there are none, return all that it allows."""
        found = [
            (option, move)
            for option, move in sorted(pairs)
            if self._fits(f"{option} {OPTIONS[option].words if option in OPTIONS else ''} {move}")
        ]
        return found or self._fitting(self._pairs.possible)

    def _next_goal(self, *, is_ending):
        """Choose a missing pair. Those whose option is true are cheaper, so they come first."""
        true = holding(self._snapshot, self._snapshot.mirrors.values())
        fits = [
            (option, move)
            for option, move in self._fitting(self._pairs.missing.difference(self._tried))
            if move != "link create" and (option not in OPTIONS or option in true or not OPTIONS[option].is_fixed)
            if not self._snapshot.is_built_again or option == "remote is built again"
            if is_ending or move != "link delete"
        ] or [("", move) for move in repertoire.moves() if move != "link create" and self._fits(move)]

        def weight(pair):
            option, move = pair
            is_obstacle = option in OPTIONS and OPTIONS[option].is_obstacle
            return (
                (100 if is_obstacle else 10) ** (option in true)
                * (0.3 if move in _LAST else 1)
                * (0.1 if is_obstacle and option not in true else 1)
            )

        return self._random.choices(fits, [weight(pair) for pair in fits])[0]

    def _wanted(self, level, move=None, chance=0.3):
        """Draw options of a level, more often those that still lack this move, or any."""
        lacking = {option for option, other in self._pairs.missing if move in (None, other)}
        return [
            name
            for name, option in OPTIONS.items()
            if option.level == level and not option.is_obstacle and self._fits(option.words)
            if self._random.random() < (0.7 if name in lacking else chance)
        ]

    def _pursue(self, option, move):
        """Yield steps that make an option true and meet the need of a move, and then the move."""
        if move == "link create":
            return
        level = OPTIONS[option].level if option in OPTIONS else ""
        if self._random.random() < _UNPREPARED and self._snapshot.mirrors:
            yield from self._move(move, self._random.choice(sorted(self._snapshot.mirrors)), option)
            return
        yield from self._prepare.remove_obstacles(but=option)
        if self._snapshot.route and option != "route" and not move.startswith(("route", "switchover")):
            yield from self._prepare.end_route()
        if level == "link" and option not in holding(self._snapshot, ()):
            yield f"clusterlink link update {LINK} {OPTIONS[option].words}"
        name = yield from self._find_mirror(option, move)
        if name is None:
            return
        if not self._is_true(option, name) or not (level == "steps" and OPTIONS[option].is_obstacle):
            yield from self._reach(option, move, name)
        if move == "mirror create":
            yield from self._new_mirror(option, move)
        elif name in self._snapshot.mirrors:
            yield from self._group_works(name)
            yield from self._move(move, name, option)
            yield from self._group_works(name)

    def _group_works(self, name):
        """Yield a step of the group on a topic on which it may work, or an operator's change of its offsets."""
        mirror, random = self._snapshot.mirrors.get(name), self._random
        if mirror is None or random.random() > _GROUP_WORKS:
            return
        places = [mirror.place] if mirror.is_stopped else [mirror.source]
        places += [mirror.place] * (self._scene.layout == TWO_SITES)
        (event,) = random.choices(["read {}", "read {} 100", "reset {}", "forget {}"], [4, 4, 1, 1])
        yield event.format(random.choice(places))

    def _is_true(self, option, name):
        return option not in OPTIONS or option in holding(self._snapshot, [self._snapshot.mirrors[name]])

    def _reach(self, option, move, name):
        """Yield the steps before a move. An obstacle comes last, because it would prevent the others."""
        # The words of other levels are flags: they belong to the command that creates or updates the object.
        needs_steps = not self._is_true(option, name) and OPTIONS[option].level == "steps"
        bring = getattr(self._prepare, OPTIONS[option].words) if needs_steps else None
        if self._random.random() < _ACCIDENTS:
            yield from self._accident(name)
        if bring and not OPTIONS[option].is_obstacle and name in self._snapshot.mirrors:
            yield from bring(name)
        yield from self._prepare.meet(NEEDS.get(move, "copying"), name)
        if bring and OPTIONS[option].is_obstacle and name in self._snapshot.mirrors:
            yield from bring(name)

    def _find_mirror(self, option, move):
        """Return the name of a mirror topic for a goal, after the steps that create one if there is none."""
        is_inborn = option in OPTIONS and OPTIONS[option].level in ("topic", "mirror") and move != "mirror create"
        snapshot, need = self._snapshot, NEEDS.get(move, "copying")
        is_obstacle = option in OPTIONS and OPTIONS[option].is_obstacle and OPTIONS[option].level == "steps"

        def fits(mirror):
            can_restore = mirror.stop == "FAILOVER" if snapshot.link.topic_prefix else mirror.name == mirror.source.name
            is_usable = snapshot.has_source(mirror) and (not mirror.is_stopped or can_restore or need == "nothing")
            return self._is_true(option, mirror.name) if is_obstacle and not is_usable else is_usable

        def gain(name):
            options = holding(snapshot, [snapshot.mirrors[name]])
            return (option in options, sum((other, move) in self._pairs.missing for other in options))

        names = [name for name, mirror in sorted(snapshot.mirrors.items()) if fits(mirror)]
        names = [name for name in names if not is_inborn or self._is_true(option, name)]
        if names:
            return max(self._random.sample(names, len(names)), key=gain)
        name = yield from self._new_mirror(option if is_inborn else "", move)
        return name if name and (not is_inborn or self._is_true(option, name)) else None

    # New objects.

    def _new_link(self, goal):
        chosen = [name for name in self._wanted("link") if not OPTIONS[name].is_fixed]
        starts = [name for name in self._wanted("link", chance=0.2) if OPTIONS[name].is_fixed]
        if goal in OPTIONS and OPTIONS[goal].level == "link":
            chosen.append(goal)
        if starts and not goal.startswith(repertoire.START):
            chosen.append(self._random.choice(starts))
        words = [OPTIONS[name].words for name in dict.fromkeys([*repertoire.ALWAYS, *chosen])]
        for name in (TOPIC_FILTERS, GROUP_FILTERS):
            if any(name in one for one in words):  # The flags for these filters would replace the property.
                words = [one for one in words if repertoire.FILTER_FLAGS[name] not in one]
        # Only a topic that is older than the filters can have a past.
        yield from self._new_topic("shop", self._wanted("topic"), REMOTE)
        words = " ".join(dict.fromkeys(words))
        line = f"clusterlink link create {LINK} {' '.join([*self._flags('link create', goal, words), words])}"
        names_groups = "--include-groups" in line or "group.filters" in line
        if self._scene.has_login and not self._scene.prefix and not names_groups:
            line += " --include-groups 'app-*'"  # The link has no permission on the other team's group.
        if not self._scene.prefix and self._random.random() < _WRONG_ADDRESS:
            yield line.replace("$REMOTE ", "$LOCAL ").replace("--remote-cluster $REMOTE_ID", "")
        yield f"clusterlink link update {LINK} --remote-bootstrap-server $REMOTE" if self._snapshot.link else line

    def _new_topic(self, family, kinds, side):
        name = f"{family}-{next(self._numbers)}"
        kinds = [kind for kind in kinds if not (kind == "topic that starts at 0" and "topic with a past" in kinds[-1:])]
        # An engine that may not read the settings of brokers waits a minute for them to store a new log start.
        if self._scene.has_login and "topic with a past" not in kinds[-1:]:
            kinds.append("topic that starts at 0")
        words = dict.fromkeys(filter(None, (OPTIONS[kind].words for kind in kinds)))
        yield " ".join([f"create {name} on {side}", *words])
        if self._random.random() < 0.6:
            yield f"write {name} on {side} {self._random.choice(['now', 'old'])}"
        return name

    def _new_mirror(self, goal, move):
        """Yield the steps that create a topic and its mirror topic, and return its name."""
        level = OPTIONS[goal].level if goal in OPTIONS else ""
        known = set(self._snapshot.mirrors)
        is_automatic = goal == "automatic mirror topic"
        if is_automatic and not self._snapshot.selects("shop-0"):
            yield f"clusterlink link update {LINK} {OPTIONS['auto.create.mirror.topics.enable'].words}"
        if goal == "--source-topic" and self._snapshot.link.acl_sync.enable:
            yield f"clusterlink link update {LINK} --config acl.sync.enable=false"
        is_back = move == "mirror create" and goal in ("reversed", "its flag --direction")
        kinds = [*self._wanted("topic", move), *[goal] * (level == "topic")]
        if goal == "topic that starts at 0":
            kinds = [kind for kind in kinds if kind != "topic with a past"]
        topic = yield from self._new_topic("shop" if is_automatic else "mine", kinds, LOCAL if is_back else REMOTE)
        if goal == "untimed records":
            yield f"write {topic} on {REMOTE} untimed"
        if not is_automatic:
            chosen = [*self._wanted("mirror", move), *[goal] * (level == "mirror")]
            words = {OPTIONS[name].words.partition(" ")[0]: OPTIONS[name].words for name in chosen}
            words = " ".join(["--direction LOCAL_TO_REMOTE"] if is_back else filter(None, words.values()))
            is_renamed = goal in ("--source-topic", "its flag --source-topic")
            target = f"copy-of-{topic} --source-topic {topic}" if is_renamed else topic
            yield " ".join(
                ["clusterlink mirror create", target, *self._flags("mirror create", goal, words), words]
            ).strip()
        return next(iter(sorted(self._snapshot.mirrors.keys() - known)), None)

    # Moves.

    def _move(self, move, name, goal):
        if move == TERRAFORM:
            yield move
            return
        command, _, variant = move.partition(" --")
        flags, mirror = repertoire.commands()[command], self._snapshot.mirrors[name]
        words = [LINK if command.startswith(("link", UNDO)) else name if command.startswith("mirror") else ROUTE]
        if "--all" in flags and (goal == "its flag --all" or self._random.random() < 0.25):
            words = [f"--link {LINK} --all"]
        if command == "mirror adopt":
            yield f"clusterlink mirror delete {name} --yes"
        words += ["--undo"] * (command == UNDO)
        if goal in ("its flag --cancel", "its flag --delete-topic") and not variant:
            variant = goal.removeprefix("its flag --")
        if variant == "cancel" and command.startswith("mirror reverse"):
            yield f"clusterlink {command} {name} --quiet-for 1h" + " --direction REMOTE_TO_LOCAL" * mirror.is_reversed
        words += [f"--{variant}"] * bool(variant)
        if "--direction" in flags and (goal == "its flag --direction" or "--all" in words[0] or mirror.is_reversed):
            words.append(f"--direction {'REMOTE_TO_LOCAL' if mirror.is_reversed else 'LOCAL_TO_REMOTE'}")
        words += [f"--to {mirror.place.side}"] * ("--to" in flags)
        words += [f"--topic {name}"] * ("--topic" in flags and goal != "its flag --all-topics")
        if command == "mirror update":
            words.append(f"--retention {self._random.choice(repertoire.FLAG_VALUES['--retention'])}")
        if command.startswith("link") and "--config" in flags:
            changes = [one for one in OPTIONS.values() if one.level == "link" and not one.is_fixed]
            single = [one.words for one in changes if one.words.count("--config") == 1 and self._fits(one.words)]
            words.append(self._random.choice(single))
        if command == "mirror create":
            return
        words += self._flags(command, goal, " ".join(words), is_plain=variant == "cancel")
        yield " ".join(["clusterlink", command, *words, *["--yes"] * ("--yes" in flags)])
        if "--no-wait" in words:
            cancel = [f"clusterlink mirror promote {name} --cancel", f"clusterlink mirror failover {name} --yes"]
            yield self._random.choice(["wait", "kill engine", "kill engine", "cut network", *cancel])

    def _flags(self, command, goal, given, *, is_plain=False):
        """Draw further flags of a command."""
        found = []
        for flag, action in repertoire.commands()[command].items():
            if flag in repertoire.FLAGS_LEFT_OUT or flag in repertoire.STEERED_FLAGS or flag in given.split():
                continue
            is_missing = (f"its flag {flag}", command) in self._pairs.missing
            is_needed = goal == f"its flag {flag}" or (flag in _REQUIRED and command.endswith(("create", "adopt")))
            is_drawn = not is_plain and self._random.random() < (0.3 if is_missing else _FLAGS)
            conflicts = (flag == "--mode" and "link.mode" in given) or (flag == "--all-topics" and "--topic" in given)
            if command == "link create" and flag.startswith("--exclude-"):  # It would be refused, and end the play.
                conflicts |= flag.replace("exclude", "include") not in " ".join([given, *found])
            values = [value for value in repertoire.values_of(flag, action) if self._fits(f"{flag} {value}")]
            if (is_needed or is_drawn) and values and not conflicts:
                found.append(f"{flag} {self._random.choice(values)}".strip())
        return found

    def _accident(self, name):
        """Yield an outside event that concerns a mirror topic."""
        mirror, random = self._snapshot.mirrors[name], self._random
        active = mirror.place if mirror.is_stopped else mirror.source
        retention = random.choice([DAY_MS, 30 * DAY_MS, -1])
        accidents = {
            (f"write {active}",): 3,
            (f"write {active} old",): 2,
            (f"write {active}", f"trim {active}"): 3,
            (f"set {active} retention.ms={retention}",): 2,
            (f"set {active} compression.type=uncompressed",): 1,
            (f"grow {active}", f"write {active}"): 1,
            ("kill engine",): 1,
            ("kill second engine",): 1 * (self._scene.layout == TWO_SITES),
            (f"write {active}", f"read {active} 100", f"write {mirror.source}"): 2 * mirror.is_stopped,
            (f"trim {mirror.source}",): 1 * mirror.is_stopped,
            (f"write {mirror.source}", f"trim {mirror.place}"): 1 * mirror.is_stopped,
            (f"write-every-minute {mirror.source}",): 1 * mirror.is_stopped,
            ("meanwhile kill engine",): 0.5,
            ("meanwhile dry run",): 0.5,
            (f"meanwhile write {mirror.source}", "meanwhile dry run", "meanwhile kill engine"): 1 * mirror.is_stopped,
            (f"write {mirror.place}", f"write {active}"): 1,
            ("set quotas", f"write {active}", f"write {active}", "lift quotas"): 0.5,
            ("cut network", f"write {active}", f"trim {active}", "mend network"): 1,
            ("kill remote", "start remote"): 0.2,
            ("create shop-tmp on remote",): 0.5,
            ("new topic",): 2,
            ("detach",): 1 * (not mirror.is_stopped and mirror.name == mirror.message.source_topic),
        }
        (steps,) = random.choices(list(accidents), list(accidents.values()))
        if steps == ("new topic",):
            yield from self._new_topic("shop", self._wanted("topic"), active.side)
        elif steps == ("detach",):
            yield f"clusterlink mirror delete {name} --yes"
            yield f"clusterlink mirror create {name} --link {LINK}"
        else:
            yield from steps
