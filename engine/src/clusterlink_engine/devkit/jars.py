"""Downloads Kafka's jars with jgo, once for each user.

jgo compares a jar with a checksum from the same server, and only prints a warning if they differ.
So `jars.sha256` contains the checksums for the default version, and a jar with a different one is
not used.
"""

from functools import cache as remembered
from hashlib import sha256
from importlib import resources
from pathlib import Path

from clusterlink_engine.devkit import cache

# Kafka's jars depend on slf4j 1.7 without an implementation. This one writes to standard error,
# which is the log file.
_LOGGER = "org.slf4j:slf4j-simple:1.7.36"

NOT_INSTALLED = 'embedded Kafka needs the extra `demo`; install ".[demo]" instead of "." with pip, pipx or uv'

BROKER = "kafka_2.13"
MIRROR_MAKER = "connect-mirror"
TOOLS = "kafka-tools"


@remembered
def class_path(version: str, artifact: str = BROKER, group: str = "org.apache.kafka") -> str:
    """Return the class path of a program of a Kafka version. The first call on a machine takes about a minute.

    version: Version of Kafka, or of the artifact if it is in another group.
    artifact: Maven artifact of the program.
    group: Maven group of the artifact.

    Raises:
        RuntimeError: The extra `demo` is not installed, the download failed, or a checksum is
            wrong.
    """
    kept = cache.directory() / f"jars-{artifact}-{version}-{_LOGGER.rpartition(':')[2]}.txt"
    with cache.locked("jars"):
        # Do not call jgo again if the jars exist. It replaces some links each time, and a program
        # that starts meanwhile would miss them.
        jars = kept.read_text().splitlines() if kept.exists() else []
        if not jars or not all(map(_is_whole, map(Path, jars))):
            found = [*_resolve(f"{group}:{artifact}:{version}"), *_resolve(_LOGGER)]
            # Put all jars on the class path. jgo would put some on the module path, which Kafka
            # does not use.
            jars = [str(jar) for jar in {jar.name: jar for jar in found}.values()]
            written = kept.with_suffix(".new")
            written.write_text("\n".join(jars))
            written.replace(kept)
    _check(f"{artifact}-{version}.jar", list(map(Path, jars)))
    return ":".join(jars)


def _check(program: str, jars: list[Path]) -> None:
    """Compare the jars of a program with the known checksums. Other versions have none.

    Raises:
        RuntimeError: A jar has a different checksum, or its checksum is unknown.
    """
    lines = resources.files(__package__).joinpath("jars.sha256").read_text().splitlines()
    known = {name: digest for digest, name in map(str.split, lines)}
    if program not in known:
        return
    for jar in jars:
        found = sha256(jar.read_bytes()).hexdigest()
        if known.get(jar.name) != found:
            raise RuntimeError(
                f"{jar} has the SHA-256 checksum {found}, but {known.get(jar.name, 'none')} was expected. The file "
                "is damaged or was replaced. Delete it and try again.",
            )


def _is_whole(jar: Path) -> bool:
    return jar.is_file() and jar.stat().st_size > 0


def _resolve(coordinate: str) -> list[Path]:
    try:
        import jgo
    except ImportError as error:
        raise RuntimeError(NOT_INSTALLED) from error
    try:
        environment = jgo.build(coordinate)
        jars = list(environment.all_jars)
        # jgo writes the lock file last. Without it, an earlier download was interrupted, and jgo
        # would use the jars that it had got until then. A second attempt repairs that.
        if environment.lockfile is None or not jars or not all(map(_is_whole, jars)):
            jars = list(jgo.build(coordinate, update=True).all_jars)
    except Exception as error:  # jgo raises the exceptions of its HTTP client.
        raise RuntimeError(f"cannot download the jars of {coordinate}: {error}") from error
    return jars
