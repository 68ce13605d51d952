"""Demo of a disaster: the source cluster is killed under running applications, which fail over and back."""

import json
from collections.abc import Mapping

from clusterlink_engine.devkit.applications import read_log
from clusterlink_engine.devkit.journal import Tally, resent
from clusterlink_engine.devkit.stage import LINK, PARTITIONS, TOPIC, DemoError
from clusterlink_engine.devkit.switchover_demo import ROUTE, Period, SwitchoverDemo


class DisasterDemo(SwitchoverDemo):
    """The demo of a switchover, with other moves."""

    _first_move = "failover"

    def _leave(self) -> Period:
        stage = self._stage
        with self._console.step("Disaster: the source cluster is killed, while the applications run"):
            stage.source.nodes[0].kill()
            self._console.say(stage.run("failover", LINK, "--dry-run"))
        with self._console.step("Failover to the destination cluster"):
            period = self._move("failover", LINK, "--yes")
            route = json.loads(stage.run("route", "describe", ROUTE, "-o", "json"))
            self._max_lost = int(route["switchover"]["loss"]["records"])
            return period

    def _return(self) -> Period:
        with self._console.step("The source cluster returns, and the applications fail back"):
            self._stage.source.nodes[0].start()
            return self._move("failback", LINK, "--yes")

    def _counted(self, read: list[str]) -> list[str]:
        again = resent(read, read_log(self._stage.source.bootstrap_servers, TOPIC, PARTITIONS))
        if again:
            self._console.say(
                f"Records that were read, lost with the cluster, and then sent again by their producer: {len(again)}.\n"
                "The producer had no response for them. The topic has each of them once, so they count once."
            )
        return [text for text in read if text not in again]

    def _judge(self, tallies: Mapping[str, Tally]) -> None:
        total = tallies["all"]
        if total.doubled or total.lost > self._max_lost:
            raise DemoError("records were doubled, or more were lost than the failover has said")
        self._console.say(
            f"no record was doubled, and the failover has said that at most {self._max_lost} are lost\n"
            "a record is unexpected if the disaster came between the commit of its transaction and the response"
        )
