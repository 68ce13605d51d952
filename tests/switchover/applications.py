"""Start the programs that play the roles, and collect their events."""

import subprocess
import sys
from pathlib import Path

from clusterlink_engine.devkit import jars, settings
from tests.applications import programs
from tests.switchover.history import Event, History

PARTITIONS = 2
FRANZ_GO, OLD_FRANZ_GO = "1.22.4", "1.20.5"

_HERE = Path(__file__).parent


class Applications:
    """Process in which one library plays some roles.

    Attributes:
        library: Name of the library, with the version if there are several.
        roles: Roles by a name that includes the library.
        needs_offsets: Whether a group without committed offsets can repeat records in any rebalance.
    """

    needs_offsets = False

    def __init__(self, library, roles, directory):
        self.library = library
        self.roles = {f"{library}-{role.name}": role for role in roles}
        self._directory = directory / library
        self._directory.mkdir()
        self._process = None
        self._histories = {name: History() for name in self.roles}
        self._read_bytes = 0

    def start(self, bootstrap, prefix, task, topics):
        """Start all members. Their groups and transactional ids begin with the prefix. `topics` has those of each role."""
        files = []
        for name, role in self.roles.items():
            for member in range(role.members):
                identity = f"{name}-{member}"
                own = {
                    "role": name,
                    "member": member,
                    "work": role.work,
                    "burst": role.burst,
                    "pause.ms": role.pause_ms,
                }
                own |= {"topics": ",".join(topics[name]), "partitions": PARTITIONS}
                own |= {"group": f"{prefix}-{name}", "transactional.id": f"{prefix}-{identity}"}
                values = {f"test.{key}": value for key, value in (task | own).items()}
                values |= {
                    "bootstrap.servers": bootstrap,
                    "client.id": identity,
                    **role.settings,
                    **self._settings(role),
                }
                if role.is_static:
                    values["group.instance.id"] = identity
                files.append(self._directory / f"{identity}.properties")
                files[-1].write_text(settings.render(values))
        self._process = self._launch(files)

    def kill(self):
        if self._process is not None:
            self._process.kill()
            if isinstance(self._process, subprocess.Popen):
                self._process.wait()

    def histories(self):
        """Read the new events, and return the history of each role."""
        with (self._directory / "out").open("rb") as out:
            out.seek(self._read_bytes)
            *lines, _unfinished = out.read().split(b"\n")
        for line in lines:
            self._read_bytes += len(line) + 1
            event = Event.parse(line.decode())
            self._histories[event.role].add(event)
        return self._histories

    def events(self):
        """Return all events so far, with one for each record. This is for small loads."""
        *lines, _unfinished = (self._directory / "out").read_text().split("\n")
        return [single for line in lines for single in Event.parse(line).singles()]

    def _settings(self, role):
        raise NotImplementedError

    def _launch(self, files):
        raise NotImplementedError

    def _run(self, *command):
        with (self._directory / "out").open("ab") as out, (self._directory / "log").open("ab") as log:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=log, start_new_session=True)


class Librdkafka(Applications):
    needs_offsets = True  # See `tests/comparison/test_rebalances.py`.

    def __init__(self, roles, directory):
        super().__init__("librdkafka", roles, directory)

    def _settings(self, role):
        return role.librdkafka

    def _launch(self, files):
        return self._run(sys.executable, "-P", _HERE / "clients.py", *files)


class Java(Applications):
    def __init__(self, version, roles, directory):
        super().__init__(f"java-{version}", roles, directory)
        self._version = version

    def _settings(self, role):
        return role.java

    def _launch(self, files):
        libraries = jars.class_path(self._version)
        classes = programs.compiled(_HERE / "Clients.java", libraries)
        return programs.Program(self._directory, f"{classes}:{libraries}", "Clients", *files)


class FranzGo(Applications):
    def __init__(self, roles, directory, version=FRANZ_GO):
        super().__init__("franz-go" if version == FRANZ_GO else f"franz-go-{version}", roles, directory)
        tags = "classic" if version == OLD_FRANZ_GO else ""
        self._program = programs.built(_HERE / "franz", f"github.com/twmb/franz-go/pkg/kgo@v{version}", tags)

    def _settings(self, role):
        return role.franz_go

    def _launch(self, files):
        return self._run(self._program, *files)
