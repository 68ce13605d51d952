"""Demo of a mirror topic, with Terraform if it is there. The mirror is verified offset by offset."""

import shlex
import sys
import time
from pathlib import Path

import grpc

from clusterlink_engine.devkit import records, terraform
from clusterlink_engine.devkit.engine import EngineApi
from clusterlink_engine.devkit.stage import PARTITIONS, TOPIC, DemoError, DemoStage
from clusterlink_engine.devkit.terraform import Terraform, TerraformResult
from clusterlink_engine.verify.comparing import Options, compare
from clusterlink_engine.verify.reading import Clients, Topic
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb

_RECORDS = 100_000
_SECOND_TOPIC = "payments"  # For the quickstarts.
_CATCH_UP_SECONDS = 60.0

_CONFIGURATION = Path(__file__).with_name("demo.tf")

_DRIFT = "Drift: an operator pauses the mirror without Terraform"
_PLAN_CHECK = "Plan-time check: eleven links, but only ten are allowed"

_TOO_MANY = """# Ten more links make eleven.
resource "clusterlink_link" "more" {
  count        = 10
  name         = "more-${count.index}"
  topic_prefix = "more-${count.index}."

  remote_cluster = {
    bootstrap_servers = var.source_bootstrap_servers
  }
}
"""


class MirrorDemo:
    """Steps of the demo in their order."""

    def __init__(self, stage: DemoStage) -> None:
        self._stage = stage
        self._console = stage.console
        self._obstacle = terraform.obstacle()
        self._terraform = Terraform(terraform.find() or "terraform", self._stage.directory, _CONFIGURATION)
        self._name = Path(self._terraform.program).name

    def play(self, keep: bool) -> None:
        """Run all steps."""
        console = self._console
        self._stage.start()
        api = self._stage.stack.enter_context(EngineApi(self._stage.engine.endpoint))
        with console.step(f"A link and a mirror topic, with {'the command line' if self._obstacle else 'Terraform'}"):
            if self._obstacle:
                self._stage.mirror()
            else:
                self._apply()
        with console.step(f'{_RECORDS:,} records written to "{TOPIC}" at the source, and mirrored immediately'):
            self._write_and_follow(api)
        with console.step("Verification of the mirror, record by record"):
            self._compare()
        if self._obstacle:
            print(f"\nThese steps were left out, because {self._obstacle}:")
            console.say(f"{_DRIFT}\n{_PLAN_CHECK}")
        else:
            with console.step(_DRIFT):
                self._drift(api)
            with console.step(_PLAN_CHECK):
                self._too_many()
        if keep:
            self._stay()

    def _apply(self) -> None:
        variables = self._terraform.configuration / "terraform.tfvars"
        servers = ", ".join(f'"{address}"' for address in self._stage.source.bootstrap_servers.split(","))
        variables.write_text(
            f'engine_endpoint          = "{self._stage.engine.endpoint}"\nsource_bootstrap_servers = [{servers}]\n'
        )
        self._console.command("terraform-provider-clusterlink install --dir ./plugins")
        self._terraform.install_provider()
        self._run("init")
        self._console.say(_summary(self._run("apply", "-auto-approve"), "Apply complete!"))

    def _write_and_follow(self, api: EngineApi) -> None:
        def follow(_: int) -> None:
            self._console.progress("mirrored", min(self._mirrored(api), _RECORDS - 1), _RECORDS)

        self._console.say(f"codecs {', '.join(records.CODECS)}; keys, headers, nulls; timestamps from 1970 to now")
        records.write(self._stage.source.bootstrap_servers, TOPIC, PARTITIONS, _RECORDS, follow)
        deadline = time.monotonic() + _CATCH_UP_SECONDS
        while (mirrored := self._mirrored(api)) < _RECORDS:
            self._console.progress("mirrored", mirrored, _RECORDS)
            if time.monotonic() > deadline:
                raise DemoError(f"the mirror has only {mirrored:,} records after {_CATCH_UP_SECONDS:.0f} s")
            time.sleep(0.1)
        self._console.progress("mirrored", mirrored, _RECORDS)

    def _compare(self) -> None:
        source, mirror = (
            Topic(side, TOPIC, Clients({"bootstrap.servers": cluster.bootstrap_servers}))
            for side, cluster in (("source", self._stage.source), ("mirror", self._stage.destination))
        )
        options = Options(at_rest=True)
        found = [
            compare(source, mirror, number, 0, compacted=False, options=options, progress=lambda *_: None)
            for number in range(PARTITIONS)
        ]
        rows = [
            (report.partition, report.source.start, report.source.end, report.records, report.count) for report in found
        ]
        cells = [[f"{number:,}" for number in row] for row in rows]
        records_compared, differences = sum(row[3] for row in rows), sum(row[4] for row in rows)
        total = ["all", "", "", f"{records_compared:,}", f"{differences:,}"]
        head = ["partition", "log start", "log end", "records compared", "differences"]
        self._console.table(head, [*cells, total])
        if differences or records_compared != _RECORDS:
            raise DemoError("the mirror differs from its source")
        self._console.say("offset, key, value, headers and timestamp of each record are equal")

    def _drift(self, api: EngineApi) -> None:
        api.change(Verb.PAUSE, TOPIC, timeout=30)
        plan = self._run("plan", "-detailed-exitcode", expected=2)
        self._console.say("\n".join(plan.changes()))
        self._console.say("exit code 2 means drift. Terraform corrects it:")
        self._console.say(_summary(self._run("apply", "-auto-approve"), "Apply complete!"))
        self._console.say(_summary(self._run("plan", "-detailed-exitcode"), "No changes"))

    def _too_many(self) -> None:
        variant = self._terraform.configuration / "too_many.tf"
        variant.write_text(_TOO_MANY)
        try:
            plan = self._run("plan", expected=1)
        finally:
            variant.unlink()
        self._console.say("\n".join(plan.errors()))
        self._console.say("exit code 1 at plan time: nothing was changed")

    def _stay(self) -> None:
        self._stage.create_topic(_SECOND_TOPIC)
        commands = (f"mirror describe {TOPIC}", f"mirror failover {TOPIC} --dry-run")
        places = {"topics": f'"{TOPIC}" is mirrored, and "{_SECOND_TOPIC}" is only at the source'}
        if not self._obstacle:
            places["terraform"] = (
                f"cd {shlex.quote(str(self._terraform.configuration))} && . ../{self._write_environment()}"
            )
        self._stage.stay(places, commands)

    def _write_environment(self) -> str:
        """Write the script that lets another terminal use the demo, and return its name."""
        variables = {**self._terraform.settings, "CLUSTERLINK_ENDPOINT": self._stage.engine.endpoint}
        lines = [f"export {name}={shlex.quote(value)}" for name, value in variables.items()]
        # After `make demo`, neither program is on the user's path.
        folders = [shlex.quote(str(Path(program).parent)) for program in (sys.executable, self._terraform.program)]
        lines.append(":".join(['export PATH="$PATH"', *folders]))
        script = self._stage.directory / "environment.sh"
        script.write_text("".join(f"{line}\n" for line in lines))
        return script.name

    def _mirrored(self, api: EngineApi) -> int:
        try:
            topic = api.mirror_topics.GetMirrorTopic(v1.GetMirrorTopicRequest(name=TOPIC), timeout=30)
        except grpc.RpcError as error:
            raise DemoError(f"the engine does not respond: {error}") from error
        if topic.state == v1.MIRROR_TOPIC_STATE_FAILED:
            raise DemoError(f"the mirror topic failed: {topic.error}: {topic.error_message}")
        return sum(max(0, int(p.log_end_offset)) for p in topic.partitions)

    def _run(self, *arguments: str, expected: int = 0) -> TerraformResult:
        self._console.command(" ".join([self._name, *arguments]))
        outcome = self._terraform.run(*arguments)
        if outcome.code != expected:
            raise DemoError(
                f"{self._name} {arguments[0]} ended with {outcome.code}, not {expected}:\n{outcome.output.strip()}"
            )
        return outcome


def _summary(outcome: TerraformResult, beginning: str) -> str:
    return next((line for line in outcome.output.splitlines() if line.startswith(beginning)), "")
