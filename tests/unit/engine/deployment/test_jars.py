"""The class path of embedded Kafka is resolved once on a machine, and again when a file of it is gone."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from clusterlink_engine.devkit import jars
from clusterlink_engine.devkit.kafka import DEFAULT_VERSION


def test_jars_are_resolved_once_and_again_when_one_is_gone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    asked: list[str] = []

    def resolve(coordinate: str) -> list[Path]:
        asked.append(coordinate)
        found = [tmp_path / f"{coordinate.split(':')[1]}.jar", tmp_path / "common.jar"]
        for jar in found:
            jar.write_bytes(b"jar")
        return found

    monkeypatch.setattr(jars, "_resolve", resolve)
    resolved = jars.class_path.__wrapped__
    path = resolved("9.9.9")
    assert path == ":".join(str(tmp_path / name) for name in ("kafka_2.13.jar", "common.jar", "slf4j-simple.jar"))
    assert len(asked) == 2
    assert resolved("9.9.9") == path
    assert len(asked) == 2
    for damage in (Path.unlink, lambda jar: jar.write_bytes(b"")):
        damage(tmp_path / "common.jar")
        assert resolved("9.9.9") == path
    assert len(asked) == 6
    resolved("9.9.9", jars.MIRROR_MAKER)
    assert asked[-2] == "org.apache.kafka:connect-mirror:9.9.9"


def test_an_interrupted_download_is_continued(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The downloader itself would use the jars that it had got when it was killed."""
    whole, missing = tmp_path / "whole.jar", tmp_path / "missing.jar"
    for jar in (whole, missing):
        jar.write_bytes(b"jar")

    def build(_: str, *, update: bool = False) -> SimpleNamespace:
        return SimpleNamespace(all_jars=[whole, missing] if update else [whole], lockfile="lock" if update else None)

    monkeypatch.setattr("jgo.build", build)
    assert jars._resolve("org.apache.kafka:kafka_2.13:9.9.9") == [whole, missing]


def test_a_jar_of_the_default_version_that_differs_is_not_run(tmp_path: Path) -> None:
    """The downloader only warns when the checksum of a download is wrong."""
    lines = Path(jars.__file__).with_name("jars.sha256").read_text().splitlines()
    known = {name: digest for digest, name in map(str.split, lines)}
    for artifact in (jars.BROKER, jars.MIRROR_MAKER):
        assert f"{artifact}-{DEFAULT_VERSION}.jar" in known
    changed = tmp_path / f"kafka-clients-{DEFAULT_VERSION}.jar"
    changed.write_bytes(b"something else")
    with pytest.raises(RuntimeError, match=f"{known[changed.name]} was expected"):
        jars._check(f"{jars.BROKER}-{DEFAULT_VERSION}.jar", [changed])
    stranger = changed.rename(tmp_path / "stranger.jar")
    with pytest.raises(RuntimeError, match="none was expected"):
        jars._check(f"{jars.BROKER}-{DEFAULT_VERSION}.jar", [stranger])
    jars._check(f"{jars.BROKER}-9.9.9.jar", [stranger])
