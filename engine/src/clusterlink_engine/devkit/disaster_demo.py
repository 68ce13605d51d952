"""Demo of a disaster: the source cluster is killed under running applications, which fail over and back."""

from collections.abc import Mapping, Set

from clusterlink_engine.devkit.applications import read_log
from clusterlink_engine.devkit.journal import Tally, resent, value_of
from clusterlink_engine.devkit.stage import LINK, PARTITIONS, TOPIC, DemoError
from clusterlink_engine.devkit.switchover_demo import Period, SwitchoverDemo


class DisasterDemo(SwitchoverDemo):
    """The demo of a switchover, with other moves."""

    _first_move = "failover"
    _replayed: Set[str] = frozenset()

    def _leave(self) -> Period:
        stage = self._stage
        with self._console.step("The mirror falls behind, as it does when the line between the sites fails first"):
            stage.run("mirror", "pause", TOPIC)
            self._follow()
        with self._console.step("Disaster: the source cluster is killed, while the applications run"):
            stage.source.nodes[0].kill()
            self._console.say(stage.run("failover", LINK, "--dry-run"))
        with self._console.step("Failover to the destination cluster"):
            return self._move("failover", LINK, "--yes")

    def _return(self) -> Period:
        with self._console.step("The source cluster returns, and the applications fail back"):
            self._stage.source.nodes[0].start()
            period = self._move("failback", LINK, "--yes")
        with self._console.step("Replay of the records that the failover has lost"):
            self._stop_producers()
            before = self._log()
            self._console.say(self._stage.run("replay", LINK, "--topic", TOPIC, "--yes"))
            self._replayed = self._log() - before
            self._wait_until_read(self._replayed)
        return period

    def _log(self) -> set[str]:
        return read_log(self._stage.source.bootstrap_servers, TOPIC, PARTITIONS)

    def _counted(self, read: list[str]) -> list[str]:
        log = self._log()
        if missing := set(self._written()) - {value_of(text) for text in log}:
            raise DemoError(f"the topic lacks {len(missing)} acknowledged records")
        kept = {value_of(text) for text in log - self._replayed}
        again = resent(read, log) | {text for text in self._replayed if value_of(text) in kept}
        self._console.say(
            f"Records that the group got once more, by the replay or because their producer had no response: {len(again)}.\n"
            "They count once."
        )
        return [text for text in read if text not in again]

    def _judge(self, tallies: Mapping[str, Tally]) -> None:
        total = tallies["all"]
        if total.doubled or total.lost:
            raise DemoError("records were lost or doubled")
        self._console.say(
            f"no acknowledged record was lost: the replay has given back {len(self._replayed)}\n"
            "a record is unexpected if the disaster came between the commit of its transaction and the response"
        )
