"""Play a story of recovery: the real command line, an engine leader, and two clusters with the link `shop`.

A story has comments, commands, and the output of each command, which is indented. A line that begins with `$` runs the
command line. The other commands are the methods of `World` that begin with `do_`. Every story is judged at its end.
"""

import asyncio
import io
import json
import logging
import os
import re
import secrets
import shlex
import time
from contextlib import ExitStack, nullcontext, redirect_stderr, redirect_stdout
from importlib import import_module
from itertools import count
from types import SimpleNamespace
from unittest.mock import patch

import grpc

from clusterlink_engine import __version__
from clusterlink_engine.api.errors import code_of, details_of
from clusterlink_engine.base.errors import ClusterlinkError, NotLeadingError, Side
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.cli.main import main
from clusterlink_engine.cli.shared import call
from clusterlink_engine.gateway.rules.requests import APIS
from clusterlink_engine.model.links import ConsumerOffsetSync, LinkMode, RemoteCluster
from clusterlink_engine.model.mirrors import MIRRORED, PartitionFailure, Phase
from clusterlink_engine.model.properties import MAX_FAILOVER_MS
from clusterlink_engine.model.routes import Route, TopicIds
from clusterlink_engine.model.states import MirrorError, MirrorWarning
from clusterlink_engine.state import records
from tests.support.stored import LINK, mirror_topic
from tests.transcript import recovery_clusters, recovery_engine, virtual_time
from tests.transcript.recovery_clusters import Cluster, append
from tests.transcript.recovery_engine import Engine, Script, topics_of
from tests.transcript.route_engine import without_kafka

# The command line imports these when it needs them, which would be too late for the virtual clocks.
for _module in ("recovery", "replay", "status", "set_aside", "mirror.changes"):
    import_module(f"clusterlink_engine.cli.{_module}")

FORMS = {"short": (), "verbose": ("--verbose",), "json": ("-o", "json")}
_WITH_SHORT_FORM = ("status", "failover", "failback", "replay")

_ADVICE = re.compile(r"clusterlink ((?:failover|failback|replay|mirror repair) [^`\n]+)")

_INDENT = "    "
_COMMAND_SECONDS, _COPY_SECONDS = 1.0, 0.25


class _Refusal(grpc.RpcError):
    def __init__(self, error):
        self.code, self.details = lambda: code_of(error), lambda: str(error)
        self.trailing_metadata = lambda: [SimpleNamespace(key=key, value=value) for key, value in details_of(error)]


class _Crashes(logging.Handler):
    def __init__(self, world):
        super().__init__()
        self._world = world

    def emit(self, record):
        if record.exc_info:
            self._world.crashes.append(record.exc_info[1])


class World:
    """All that a story has.

    Attributes:
        stored: The engine's state, as the state topic has it.
        heard: Log end of each source at its last fetch, and the time of that.
        set_aside: Records of each set, by offset.
        restarts: Number of the leaders that have died.
        followed: Number of the suggested commands that were tried.
    """

    def __init__(self, runner, form, *, is_restarting, follows_advice):
        self.clusters = {side: Cluster(side) for side in (Side.REMOTE, Side.LOCAL)}
        self.script, self.stored, self.heard, self.set_aside = Script(), {}, {}, {}
        self.crashes, self.told, self.restarts = [], [], 0
        self.engine, self.followed, self._follows_advice = None, 0, follows_advice
        self._runner, self._form, self._is_restarting = runner, form, is_restarting
        self._acknowledged, self._given_up = set(), set()
        self._numbers, self._own_tasks, self._producers, self._writes = count(1), set(), [], []
        self._is_call_repeated, self._must_restart = True, False
        self.do_link()

    def tell(self, text):
        self.told += [(_INDENT + line).rstrip() for line in text.splitlines()]

    # The engine.

    def _put(self, kind, record):
        key = records.key_of(kind, record.name)
        self.stored[key] = records.encode(key, record)

    async def _start(self):
        self.engine = Engine(self)
        self._spawn(self._copy())
        await asyncio.sleep(_COMMAND_SECONDS)

    async def store(self, changes):
        """Take a transaction of the state. If the leader dies after it, it never learns that it was stored."""
        self.stored = {key: data for key, data in (self.stored | changes).items() if data is not None}
        # A client repeats the call that the death has cut off. If that killed each new leader too, it would never end.
        write = dict(map(_without_id, changes.items()))
        if self._is_restarting and write not in self._writes:
            self._writes.append(write)
            if self._is_call_repeated:
                self._spawn(self._restart())
                await asyncio.Future()
            self._must_restart = True

    async def _restart(self):
        leader = self.engine.leader
        for reconciler in (leader.reconciler, leader.operations.reconciler, leader.routing.switchovers.reconciler):
            reconciler.stop()
        for task in asyncio.all_tasks() - self._own_tasks:
            task.cancel()
        self.restarts += 1
        self._must_restart = False
        self.engine = Engine(self)

    def _spawn(self, work):
        task = self._runner.get_loop().create_task(work)
        self._own_tasks.add(task)
        task.add_done_callback(
            lambda _: task.cancelled() or not task.exception() or self.crashes.append(task.exception())
        )
        return task

    def _run(self, work):
        return self._runner.get_loop().run_until_complete(self._spawn(work))

    async def _copy(self):
        while True:
            recovery_engine.copy(self)
            await asyncio.sleep(_COPY_SECONDS)

    def sleep(self, seconds):
        self._run(asyncio.sleep(seconds))

    def unary_unary(self, path, request_serializer, response_deserializer):
        """Return a method of the API, as a channel does."""

        def method(request, **_):
            copy = type(request).FromString(request_serializer(request))
            return response_deserializer(self._call(path.rpartition("/")[2], copy).SerializeToString())

        return method

    def _call(self, name, request):
        loop = self._runner.get_loop()
        # The command line repeats only these by itself. After the others, the leader dies when it has responded.
        self._is_call_repeated = name in ("StartOperation", "WatchOperation")
        try:
            return loop.run_until_complete(self.engine.methods[name](request))
        except asyncio.CancelledError:
            raise _Refusal(NotLeadingError("The engine leader has died.")) from None
        except ClusterlinkError as error:
            raise _Refusal(error) from error
        finally:
            self._is_call_repeated = True
            if self._must_restart:
                self._run(self._restart())

    def delete(self, cluster, name, given_up):
        """Delete a topic, as the engine does."""
        self._given_up.update(cluster.by_name.pop(name).records(given_up))

    # Commands that come before the engine starts.

    def do_link(self, *traits):
        """Traits: destination, prefix, terraform, unguarded, impatient (about a failover that lasts)."""
        self._link = LINK.model_copy(
            update={
                "name": "shop",
                "remote": RemoteCluster(bootstrap_servers=("east:9092",), cluster_id="remote"),
                "mode": LinkMode.DESTINATION if {"destination", "prefix"} & set(traits) else LinkMode.BIDIRECTIONAL,
                "topic_prefix": "east." if "prefix" in traits else "",
                "config": {MAX_FAILOVER_MS: "60000"} if "impatient" in traits else {},
                "client_token": "terraform-1" if "terraform" in traits else "",
                "consumer_offset_sync": ConsumerOffsetSync.model_validate(
                    {
                        "enable": True,
                        "group_filters": [{"name": "*", "pattern_type": "LITERAL", "filter_type": "INCLUDE"}],
                    }
                ),
            }
        )
        self.script.is_guarded = "unguarded" not in traits
        self._put("link", self._link)

    def do_topics(self, *names):
        """Create mirror topics whose sources have 10 records. A name can end with `:compacted`."""
        for name, _, trait in (each.partition(":") for each in names):
            settings = {"cleanup.policy": "compact" if trait else "delete", "message.timestamp.type": "CreateTime"}
            source = self.clusters[Side.REMOTE].create(name, settings)
            own = self.clusters[Side.LOCAL].create(self._link.topic_prefix + name, settings)
            ids = {"source_topic": name, "source_topic_id": source.topic_id, "topic_id": own.topic_id}
            self._put("mirror", mirror_topic(own.name, link="shop", phase=Phase.ACTIVE, desired=settings, **ids))
            self._acknowledged.update(append(source, [next(self._numbers) for _ in range(10)]))

    def do_route(self, name, *topics):
        route = Route(
            name=name,
            link="shop",
            advertise=f"{name}:9092",
            active=Side.REMOTE,
            cluster_id="remote",
            cluster_ids={side: side.value for side in self.clusters},
            apis=dict.fromkeys(APIS, (0, 99)),
            topics=topics,
            topic_ids=dict.fromkeys(topics, TopicIds("", "")),
        )
        self._put("route", route)

    # Applications and faults.

    def _topic(self, side, name):
        return self.clusters[Side(side)].by_name[name]

    def do_write(self, side, topic, number, how=""):
        """Write records. With a last word `transactional`, they are those of a transaction."""
        numbers = [next(self._numbers) for _ in range(int(number))]
        self._acknowledged.update(append(self._topic(side, topic), numbers, is_transactional=bool(how)))

    def do_produce(self, side, topic):
        """Write two records a second, until `stop producers` or the topic becomes a mirror."""

        async def produce():
            while not self._is_mirror(side, topic):
                self.do_write(side, topic, 1)
                await asyncio.sleep(0.5)

        self._producers.append(self._spawn(produce()))

    def _is_mirror(self, side, name):
        mirror = self.engine.state.mirrors[name]
        return mirror.phase is not Phase.STOPPED and topics_of(self, mirror)[0] is not self._topic(side, name)

    def do_commit(self, side, topic, group, offset):
        self._topic(side, topic).offsets[group] = int(offset)

    def do_consume(self, side, topic, group):
        """Let a group have members, until `stop consumers`."""
        self._topic(side, topic).members.add(group)
        self.do_commit(side, topic, group, len(self._topic(side, topic).log))

    def do_stop(self, what):
        if what == "producers":
            for producer in self._producers:
                producer.cancel()
        else:
            for cluster in self.clusters.values():
                for topic in cluster.by_name.values():
                    topic.members.clear()

    def do_transaction(self, verb, side, topic):
        self._topic(side, topic).has_open_transaction = verb == "begins"

    def do_expire(self, side, topic, offset):
        """Let retention delete the records below an offset."""
        self._given_up.update(self._topic(side, topic).records({0: [(0, int(offset))]}))
        self._topic(side, topic).start = int(offset)

    def do_delete(self, side, topic):
        self._given_up.update(self.clusters[Side(side)].by_name.pop(topic).records())

    def do_create(self, side, topic):
        self.clusters[Side(side)].create(topic)

    def do_foreign(self, topic, number):
        """Write to a mirror, which fails."""
        mirror = self.engine.state.mirrors[topic]
        _, own = topics_of(self, mirror)
        failure = PartitionFailure(
            error=MirrorError.FOREIGN_WRITE, message="Another client wrote.", exact_below=len(own.log)
        )
        self._acknowledged.update(append(own, [next(self._numbers) for _ in range(int(number))]))
        self._put("mirror", mirror.model_copy(update={"failures": {0: failure}}))
        self._spawn(self._restart())

    def do_warn(self, *topics):
        """Give mirror topics a warning."""
        for mirror in map(self.engine.state.mirrors.get, topics):
            self._put("mirror", mirror.changed(warnings={MirrorWarning.FILLERS_MAY_REMAIN: "Fillers may remain."}))
        self._spawn(self._restart())

    def do_pause(self):
        """Pause the link."""
        self._link = self.engine.state.links["shop"].model_copy(update={"paused": True})
        self._put("link", self._link)
        self._spawn(self._restart())

    def do_kill(self, side):
        self.clusters[Side(side)].is_up = False

    def do_start(self, side):
        self.clusters[Side(side)].is_up = True

    def do_copying(self, verb):
        self.script.is_copying = verb == "continues"

    def do_fact(self, name, *words):
        """Set a field of `Script` to a value of JSON."""
        setattr(self.script, name, json.loads(" ".join(words)))

    def do_finding(self, check, code="", severity="", *words):
        """Add a finding to a list of `Script`, or empty it."""
        findings = getattr(self.script, check)
        findings[:] = [*findings, Finding(code, Severity[severity], " ".join(words))] if code else []

    def do_wait(self, seconds):
        self.sleep(float(seconds))

    def do_after(self, seconds, command, *arguments):
        """Run a command later, usually while the command line waits."""

        async def later():
            await asyncio.sleep(float(seconds))
            getattr(self, f"do_{command}")(*arguments)

        self._spawn(later())

    # What users see.

    def do_show(self):
        """Say where the records are."""
        state = self.engine.state
        for name, mirror in sorted(state.mirrors.items()):
            source, own = (len(topic.records()) if topic else "no topic" for topic in topics_of(self, mirror))
            self.tell(f"= {name}: {mirror.phase} {mirror.direction}, source {source}, mirror {own}")
        for name, route in sorted(state.routes.items()):
            self.tell(f"= route {name}: {route.phase} on {route.active}")
        for each in sorted(state.sets.values(), key=lambda each: (each.mirror_topic, each.side, each.cause)):
            self.tell(f"= set of {each.mirror_topic}: {each.tally.records} of the {each.side} cluster, {each.cause}")
        self.tell(f"= link: {state.links['shop'].mode}")

    def command_line(self, arguments):
        if self._form != "verbose" or arguments[0] in _WITH_SHORT_FORM:
            arguments = [*arguments, *FORMS[self._form]]
        if "$OPERATION" in arguments:
            arguments[arguments.index("$OPERATION")] = self.engine.leader.operations.unfinished()[0].name
        self._writes.clear()
        screen = io.StringIO()
        printed = io.StringIO() if self._form == "json" else screen
        with redirect_stdout(printed), redirect_stderr(screen):
            code = main(arguments)
        self.tell(_without_build(screen.getvalue()))
        if printed is not screen and printed.getvalue():
            self.tell(_without_build(_compact(json.loads(printed.getvalue()))))
        self.tell(f"= exit code {code}")
        if self._follows_advice:
            status = io.StringIO()
            with redirect_stdout(status):
                main(["status", *FORMS[self._form]])
            self._follow(screen.getvalue() + status.getvalue())

    def _follow(self, screen):
        """Make a dry run of each operation that an output suggests. An error about a cluster could not be foreseen."""
        for words in dict.fromkeys(_ADVICE.findall(screen.replace("\\\n", ""))):
            self.followed += 1
            errors = io.StringIO()
            with redirect_stdout(io.StringIO()), redirect_stderr(errors):
                code = main([*shlex.split(words), "--dry-run"])
            lacks_room = self.script.set_aside_obstacle or self.script.free_bytes is not None
            has_testers = any(topic.members for topic in self.clusters[Side.LOCAL].by_name.values())
            comes_second = has_testers and "Stop the test applications" in screen
            needs_cluster = not self.clusters[Side.REMOTE].is_up or lacks_room or comes_second
            assert code == 0 or needs_cluster, f"`clusterlink {words}` was advised, and says: {errors.getvalue()}"

    def do(self, line):
        name, *arguments = line.split()
        is_setup = name in ("link", "topics", "route")
        if self.engine is None and not is_setup:
            self._run(self._start())
        if name == "$":
            self.command_line(shlex.split(line)[2:])
        else:
            getattr(self, f"do_{name}")(*arguments)
        if not is_setup:
            self.sleep(_COMMAND_SECONDS)
        if self.crashes:
            raise self.crashes[0]

    def judge(self):
        """Assert that each acknowledged record has a copy unless it was given up, and that working mirrors are exact."""
        topics = [topic for cluster in self.clusters.values() for topic in cluster.by_name.values()]
        kept = {record for topic in topics for record in topic.records()}
        kept.update(record for name in self.engine.state.sets for record in self.set_aside.get(name, {}).values())
        assert not self._acknowledged - kept - self._given_up, "records are lost"
        for mirror in self.engine.state.mirrors.values():
            if mirror.phase in MIRRORED and not mirror.failures:
                source, own = topics_of(self, mirror)
                diverged = {offset for each in mirror.diverged.get(0, ()) for offset in range(each.first, each.end)}
                pairs = enumerate(zip(source.log, own.log, strict=False))
                assert all(theirs == ours or offset in diverged for offset, (theirs, ours) in pairs), mirror.name


def _without_id(change):
    """Return a change of the state, without all that differs between two attempts of one step."""
    key, data = change
    if key.startswith("operation/"):
        return "operation", data and json.loads(data)["value"]["resumes"]
    if key.startswith("route/"):
        return key, json.loads(data)["value"]["phase"]
    return change


def _compact(message):
    """Return JSON with a line for each field that has a value."""
    return "\n".join(f"{name}: {json.dumps(value)}" for name, value in _without_empty(message).items())


def _without_empty(value):
    if isinstance(value, dict):
        return {name: inner for name in sorted(value) if (inner := _without_empty(value[name]))}
    return [*map(_without_empty, value)] if isinstance(value, list) else value


def _without_build(text):
    return re.sub(r'(modules"?: "?)[^)"]+', r"\1MODULES", text.replace(__version__, "VERSION"))


async def _at_once(function, *arguments):
    return function(*arguments)


def play(story, form="short", *, is_restarting=False, follows_advice=False):
    """Return a story with the outputs that it has now, and its world."""
    ids = count(1)
    with ExitStack() as stack:
        world = World(
            stack.enter_context(virtual_time.loop()), form, is_restarting=is_restarting, follows_advice=follows_advice
        )
        replacements = recovery_clusters.stand_ins(world) | recovery_engine.stand_ins(world)
        replacements[secrets.token_hex] = lambda size: f"{next(ids):0{2 * size}x}"
        replacements[call.connect] = lambda _: nullcontext(world)
        stack.enter_context(without_kafka(world))
        stack.enter_context(virtual_time.replaced(replacements))
        stack.enter_context(patch.object(time, "sleep", world.sleep))
        stack.enter_context(patch.object(asyncio, "to_thread", _at_once))
        stack.enter_context(patch.dict(os.environ, COLUMNS="120", TZ="UTC"))
        stack.enter_context(
            patch.multiple(logging.getLogger("clusterlink_engine"), handlers=[_Crashes(world)], propagate=False)
        )
        for line in story.splitlines():
            if not line.startswith(_INDENT) and line:
                world.told.append(line)
                if not line.startswith("#"):
                    world.do(line)
        world.judge()
    return "\n".join(world.told) + "\n", world
