"""Move one application from a source to a destination, in the steps that an operator takes."""

import logging
from typing import NamedTuple

from tests.support import aftermath, cutover, topics
from tests.support.waiting import wait_until

log = logging.getLogger(__name__)

# Lines for the destination. They reach every partition, so their results come after those of all earlier lines.
_LATER_LINES = 150


class Outcome(NamedTuple):
    """Numbers of results that are missing and that are too many."""

    skipped: int
    repeated: int


EXACT = Outcome(0, 0)


class Move:
    """Application at the source, with mirrors of all its topics and a copy of its group."""

    def __init__(self, application, source, destination, engine):
        self.application = application
        self.source, self.destination, self.engine = source, destination, engine
        self._suffix = ""
        self._settings = {}

    def link(self, *options, sync_ms=1000, suffix=""):
        """Install the application, and mirror its topics, with a suffix after their names."""
        self._suffix = suffix
        application, here = self.application, self.source.bootstrap_servers
        application.age(self.source)
        application.age(self.destination)
        application.install(self.source)
        self.engine.run(
            *("link", "create", "link", "--remote-bootstrap-server", here, *options),
            *("--include-groups", f"{application.name}*,{application.group}"),
            *("--config", f"consumer.offset.sync.ms={sync_ms}"),
        )
        for topic in application.topics:
            wait_until(
                lambda topic=topic: topics.log_ends(here, topic), f"the application to create {topic}", pause=0.2
            )
            self.engine.create_mirror("link", topic, name=topic + suffix)
        self._settings = {name + suffix: own for name, own in aftermath.settings_of(here, application.topics).items()}
        cutover.wait_for_state(self.engine, self._mirrors(), "ACTIVE")

    def _mirrors(self):
        return [topic + self._suffix for topic in self.application.topics]

    def work(self, lines, share):
        """Feed the application, and return when it has processed a share of all its lines."""
        self.application.feed(lines)
        self.wait_for_share(share)

    def wait_for_share(self, share):
        application = self.application
        wanted = share * application.expected(application.lines).total()
        wait_until(lambda: application.results().total() >= wanted, f"{wanted:.0f} results", pause=0.2)

    def wait_for_copies(self):
        """Wait for the first copied offsets, and for the whole input, so that no result is missing with its line."""
        wait_until(lambda: self.preview("failover"), "the first copy of the offsets", pause=0.2)
        self.engine.wait_until_caught_up(self.application.input + self._suffix, self.source)

    def preview(self, command):
        """Return what the preview of a command says about the group of the application."""
        found = cutover.as_json(self.engine, "mirror", command, "--link", "link", "--all", "--dry-run")["groups"]
        return next((group for group in found if group["name"] == self.application.group), None)

    def assert_has_backlog(self):
        assert int(self.preview("promote")["records"]) > 0, "the application has finished too early for this test"

    def run(self, command, *options):
        """Run a command for all mirror topics, and wait for its end."""
        self.engine.run("mirror", command, "--link", "link", "--all", "--yes", "--timeout", "300", *options)

    def fail_over(self):
        """Kill the source and the application, and fail over. Return what the preview said about the group."""
        for node in self.source.nodes:
            node.kill()
        self.application.kill()
        group = self.preview("failover")
        log.info("preview: %s", group)
        self.run("failover")
        return group

    def warnings(self):
        return [warning for topic in self._mirrors() for warning in self.engine.mirror(topic).warnings]

    def finish(self):
        """Let the stopped application continue on the destination, and compare its results with its input.

        Assert that it commits its offsets there, and that its topics have the settings that they had at the source.
        """
        application = self.application
        if self._suffix:
            application.input += self._suffix
            application.output += self._suffix
            application.topics += self._mirrors()  # All of them are deleted at the end.
        application.start(self.destination)
        later = application.feed(_LATER_LINES)
        own_words = {line.split()[0] for line in later}
        wait_until(
            lambda: own_words <= application.results().keys(), "the results on the destination", pause=0.5, deadline=300
        )
        application.assert_has_committed()
        application.stop()
        settings = aftermath.settings_of(application.bootstrap, self._settings)
        assert not aftermath.changed_settings(self._settings, settings)
        expected, found = application.expected(application.lines), application.results()
        outcome = Outcome((expected - found).total(), (found - expected).total())
        log.info(
            "%d lines, %d results expected, %d found: %s",
            len(application.lines),
            expected.total(),
            found.total(),
            outcome,
        )
        return outcome
