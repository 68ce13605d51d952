"""Prepares a Kafka version once, so that a broker starts in two seconds instead of seven.

Kafka itself creates two things, which are kept in the user's cache. The first is a formatted data
directory. A new node copies it except for the ids, because formatting needs a start of Java. The
second is an archive of the loaded classes, which halves the start time. Java ignores an archive
that does not fit.
"""

import base64
import hashlib
import logging
import shutil
import subprocess
import tempfile
import uuid
from dataclasses import dataclass
from pathlib import Path

from clusterlink_engine.devkit import cache, guard, jars, java, ports, settings
from clusterlink_engine.devkit.node import KafkaNode

_log = logging.getLogger(__name__)

# Part of the file names in the cache. Increase it when their content changes.
_EDITION = 1


@dataclass(frozen=True)
class Prepared:
    """Kafka version that is ready to run.

    Attributes:
        version: Kafka version.
        formatted: Formatted data directory without ids.
        archive: Class data archive of Java. It may be missing.
    """

    version: str
    formatted: Path
    archive: Path

    def command(self, properties: Path, options: tuple[str, ...]) -> list[str]:
        """Return the command line of a broker with these settings and Java options."""
        usable = self.archive.exists() and self.archive.stat().st_size > 0
        archive = [f"-XX:SharedArchiveFile={self.archive}"] if usable else []
        return _command(self.version, [*archive, *options], "kafka.Kafka", str(properties))

    def format(self, data: Path, cluster_id: str, node_id: int) -> None:
        """Create the data directory of a new node, like Kafka's storage tool."""
        shutil.copytree(self.formatted, data)
        meta: dict[str, settings.Value] = {
            "version": 1,
            "cluster.id": cluster_id,
            "node.id": node_id,
            "directory.id": random_id(),
        }
        (data / "meta.properties").write_text(settings.render(meta))


def random_id() -> str:
    """Return a new Kafka UUID."""
    # Kafka reserves some small ids. None of them starts with a letter.
    while True:
        text = base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        if text[0].isalpha():
            return text


def is_prepared(version: str) -> bool:
    """Return whether this version can start without a download."""
    return any(cache.directory().glob(f"classes-{_EDITION}-{version}-*.jsa"))


def prepare(version: str) -> Prepared:
    """Prepare a version if necessary. The first time on a machine, this takes as long as the download."""
    path = jars.class_path(version)
    runtime = java.find()
    mark = hashlib.sha256(f"{path}\n{runtime}".encode()).hexdigest()[:12]
    base = cache.directory()
    prepared = Prepared(
        version,
        base / f"formatted-{_EDITION}-{version}",
        base / f"classes-{_EDITION}-{version}-{mark}.jsa",
    )
    if not prepared.formatted.exists() or not prepared.archive.exists():
        with cache.locked(f"prepare-{version}"):
            _make(prepared)
    return prepared


def _make(prepared: Prepared) -> None:
    scratch = guard.scratch_directory(f"prepare-{prepared.version}")
    address = settings.Address(1, ports.free_port(), ports.free_port())
    data = scratch / "data"
    properties = scratch / "server.properties"
    properties.write_text(settings.render(settings.properties(address, [address], data, {})))
    try:
        if not prepared.formatted.exists():
            _format(prepared, properties, data)
        if not prepared.archive.exists():
            _archive(prepared, properties, data, address)
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
        guard.release(scratch)


def _format(prepared: Prepared, properties: Path, data: Path) -> None:
    arguments = ("format", "--cluster-id", random_id(), "--config", str(properties))
    command = _command(prepared.version, ["-XX:TieredStopAtLevel=1"], "kafka.tools.StorageTool", *arguments)
    response = subprocess.run(command, capture_output=True, text=True, check=False)
    if response.returncode != 0:
        raise RuntimeError(f"Kafka {prepared.version} cannot format its storage:\n{response.stdout}{response.stderr}")
    (data / "meta.properties").unlink()
    part = Path(tempfile.mkdtemp(dir=prepared.formatted.parent))
    # Move the complete directory into place, so that other processes never see a partial one.
    shutil.copytree(data, part / "data")
    (part / "data").rename(prepared.formatted)
    part.rmdir()
    shutil.rmtree(data)


def _archive(prepared: Prepared, properties: Path, data: Path, address: settings.Address) -> None:
    """Run a broker once to record the classes that it loads. Java writes the archive when the broker stops."""
    part = prepared.archive.with_suffix(".part")
    options = [f"-XX:ArchiveClassesAtExit={part}", "-XX:TieredStopAtLevel=1"]
    command = _command(prepared.version, options, "kafka.Kafka", str(properties))
    prepared.format(data, random_id(), address.node_id)
    node = KafkaNode(command, address, properties.parent, properties.parent / "broker.log")
    try:
        node.start()
        node.stop()
        part.rename(prepared.archive)
    except (RuntimeError, OSError) as error:
        _log.info("Kafka %s starts without an archive of its classes: %s", prepared.version, error)
        # An empty file means that no archive can be created, so that not every start tries again.
        prepared.archive.touch()
    finally:
        node.kill()


def _command(version: str, options: list[str], main: str, *arguments: str) -> list[str]:
    runtime = java.find()
    quiet = [
        "-Dorg.slf4j.simpleLogger.showDateTime=true",
        "-Dorg.slf4j.simpleLogger.dateTimeFormat=yyyy-MM-dd'T'HH:mm:ss.SSS",
    ]
    return [str(runtime.command), *options, *quiet, "-cp", jars.class_path(version), main, *arguments]
