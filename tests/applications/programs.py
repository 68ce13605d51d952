"""Run Java programs, and build or install the programs that Kafka does not ship."""

import shutil
import subprocess
import sys
import tempfile
from hashlib import sha256
from pathlib import Path

from clusterlink_engine.devkit import cache, jars, java, kafka
from tests.support.programs import require
from tests.support.waiting import MAX_WAIT

# A machine may have only a Java runtime. Eclipse's compiler needs nothing else.
_COMPILER = "org.eclipse.jdt:ecj:3.42.0"
_COMPILER_SHA256 = "29f6d3918ee02db4400c103bc25dd90a22491c3a395867d9393070cb96a7dd29"


class Program:
    """Java process. It appends what it prints to the file `out` in its directory, and its log to `log`."""

    def __init__(self, directory, class_path, main, *arguments):
        command = [
            java.find().command,
            *kafka.SMALL,
            # The guard of the devkit finds the process by this path. Native libraries are unpacked there.
            f"-Djava.io.tmpdir={directory}",
            "-Dorg.slf4j.simpleLogger.showDateTime=true",
            "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
            *("-cp", class_path, main, *arguments),
        ]
        with (directory / "out").open("ab") as out, (directory / "log").open("ab") as log:
            self._process = subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stdout=out, stderr=log)

    def wait(self):
        """Return the exit code of a program that ends by itself."""
        try:
            return self._process.wait(MAX_WAIT)
        finally:
            self.kill()

    def stop(self):
        """End the program as an operator would."""
        self._process.terminate()
        self._process.wait(MAX_WAIT)

    def kill(self):
        self._process.kill()
        self._process.wait()


def compiled(source, class_path):
    """Return the directory with the classes of a Java file. It is compiled once on each machine."""
    classes = cache.directory() / f"{source.stem}-{sha256(source.read_bytes() + class_path.encode()).hexdigest()[:12]}"
    with cache.locked("jars"):
        if not classes.exists():
            (compiler,) = jars._resolve(_COMPILER)
            assert sha256(compiler.read_bytes()).hexdigest() == _COMPILER_SHA256, f"{compiler} is damaged"
            part = Path(tempfile.mkdtemp(dir=classes.parent))
            options = ["-17", "-proc:none", "-nowarn", "-cp", class_path, "-d", part]
            subprocess.run([java.find().command, "-jar", compiler, *options, source], check=True)
            part.rename(classes)
    return classes


def built(sources, packages, tags="", replace=""):
    """Return the program of a folder with Go files. It is built once on each machine.

    Args:
        sources: The folder.
        packages: Packages with their exact versions, separated by spaces.
        tags: Build tags.
        replace: `MODULE=OTHER@VERSION`, for a version of a module that had another path.
    """
    go = require("go")
    name = sources.name
    code = b"".join(file.read_bytes() for file in sorted(sources.glob("*.go")))
    directory = cache.directory() / f"{name}-{sha256(code + (packages + tags + replace).encode()).hexdigest()[:12]}"
    steps = [
        ["mod", "init", name],
        *([["mod", "edit", f"-replace={replace}"]] if replace else []),
        ["get", *packages.split()],
        ["build", f"-tags={tags}", "-o", name, "."],
    ]
    with cache.locked(name):
        if not (directory / name).exists():
            shutil.rmtree(directory, ignore_errors=True)
            shutil.copytree(sources, directory)
            for step in steps:
                subprocess.run([go, *step], cwd=directory, check=True, timeout=600)
    return directory / name


def installed(*requirements, interpreter=sys.executable):
    """Return a folder for `PYTHONPATH` with packages that the project has in other versions."""
    pip = [sys.executable, "-m", "pip", "--python", interpreter, "install", "--quiet", "--no-deps"]
    # Some packages are compiled for one version of Python.
    python = sys.implementation.cache_tag if interpreter == sys.executable else Path(interpreter).name
    return _filled("-".join([*requirements, python]).replace("==", "-"), [*pip, *requirements, "--target"])


def installed_for_node(package):
    """Return a folder for `NODE_PATH` with a package of npm that has no dependencies."""
    npm = [require("npm"), "install", "--silent", "--ignore-scripts", "--no-audit", "--no-save", package, "--prefix"]
    return _filled(package.replace("@", "-"), npm) / "node_modules"


def _filled(name, command):
    """Return a folder of the cache. `command` fills it once on each machine, and gets it as its last argument."""
    directory = cache.directory() / name
    with cache.locked("libraries"):
        if not directory.exists():
            part = Path(tempfile.mkdtemp(dir=directory.parent))
            subprocess.run([*command, part], check=True, timeout=600)
            part.rename(directory)
    return directory
