"""Start the programs that play the roles, and collect their events."""

import subprocess
import sys
from pathlib import Path

from clusterlink_engine.devkit import jars, settings
from tests.applications import programs
from tests.switchover.judge import Event

PARTITIONS = 2

_HERE = Path(__file__).parent


class Applications:
    """Process in which one library plays some roles.

    Attributes:
        roles: Roles by a name that includes the library.
    """

    def __init__(self, library, roles, directory):
        self.roles = {f"{library}-{role.name}": role for role in roles}
        self._directory = directory / library
        self._directory.mkdir()
        self._process = None
        self._events, self._read_bytes = [], 0

    def start(self, bootstrap, prefix, task):
        """Start all members. Their groups and transactional ids begin with the prefix."""
        files = []
        for name, role in self.roles.items():
            for member in range(role.members):
                identity = f"{name}-{member}"
                own = {"role": name, "member": member, "work": role.work, "partitions": PARTITIONS}
                own |= {"group": f"{prefix}-{name}", "transactional.id": f"{prefix}-{identity}"}
                values = {f"test.{key}": value for key, value in (task | own).items()}
                values |= {"bootstrap.servers": bootstrap, "client.id": identity, **self._settings(role)}
                if role.is_static:
                    values["group.instance.id"] = identity
                files.append(self._directory / f"{identity}.properties")
                files[-1].write_text(settings.render(values))
        self._process = self._launch(files)

    def kill(self):
        if self._process is not None:
            self._process.kill()

    def events(self):
        """Return all events so far."""
        with (self._directory / "out").open("rb") as out:
            out.seek(self._read_bytes)
            *lines, _unfinished = out.read().split(b"\n")
        self._read_bytes += sum(len(line) + 1 for line in lines)
        self._events += [Event.parse(line.decode()) for line in lines]
        return self._events

    def _settings(self, role):
        raise NotImplementedError

    def _launch(self, files):
        raise NotImplementedError


class Librdkafka(Applications):
    def __init__(self, roles, directory):
        super().__init__("librdkafka", roles, directory)

    def kill(self):
        super().kill()
        if self._process is not None:
            self._process.wait()

    def _settings(self, role):
        return role.librdkafka

    def _launch(self, files):
        with (self._directory / "out").open("ab") as out, (self._directory / "log").open("ab") as log:
            command = [sys.executable, "-P", _HERE / "clients.py", *files]
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=log)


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
