"""Bad input to the JSON API and the command line gets a short refusal, without a traceback and without secrets."""

import json
import random
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from clusterlink_engine.cli import main
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support.engine import EngineProcess

StartEngine = Callable[..., EngineProcess]

_SECRET = "hunter2"  # noqa: S105 - must not be repeated

# None of these is a valid address, so the engine connects only to the clusters of the test.
_VALUES: tuple[object, ...] = (
    *(None, True, -1, 2**63, 10**400, 1e308, float("nan"), float("inf"), 0.5),
    *("", "\ud800", "\x00", "x" * 20_000, "9999-12-31T23:59:59-23:59", "0001-01-01T00:00:00+23:59"),
    *([], [None], [[]], ["\ud800"], [10**400], [{}] * 2000, {}, {"\ud800": 1}, {"\ud800": "x"}, {"x" * 20_000: "x"}),
)

_FILES = (
    *(
        b"\x00",
        b"\xff\xfe",
        b"\xef\xbb\xbf=",
        b"[" * 200_000,
        b"a = " + b"[" * 5000,
        b"a = " + b"9" * 5000,
        b"9" * 5000,
    ),
    *(
        b'{"groupFilters": [{"name": "\\ud800"}]}',
        b'{"topicFilters": [null]}',
        b'{"aclFilters": [{"accessFilter": 1}]}',
    ),
    *(
        b"acl.sync.ms=" + b"9" * 18,
        b"acl.filters=" + b"[" * 5000,
        b"-----BEGIN CERTIFICATE-----\n\xff\n-----END CERTIFICATE-----",
    ),
    *(f"{line}\n".encode() for line in (_SECRET, f"ssl.key.password: {_SECRET}", f"ssl.key.password: {_SECRET}=a")),
    f"sasl.oauthbearer.parameters={_SECRET}".encode(),
)
_FILE_OPTIONS = (
    *("--config-file", "--consumer-group-filters-json-file", "--topic-filters-json-file", "--acl-filters-json-file"),
    *("--password-file", "--tls-ca-file", "--tls-certificate-file", "--tls-key-file"),
    *("--token-file", "--ca-file", "--certificate-file", "--key-file"),
)


@pytest.fixture
def engine(start_engine: StartEngine) -> EngineProcess:
    return start_engine(settings={"api": {"max_calls_per_second": 100_000}})


def _bodies(kind: Any, depth: int = 0) -> Iterator[object]:
    """Yield each bad value at each place of a message."""
    yield from _VALUES
    for field in kind.fields if kind is not None and depth < 4 else ():
        for value in _bodies(field.message_type, depth + 1):
            yield {field.name: value}
            if field.is_repeated and isinstance(value, dict):
                yield {field.name: [value]}


@pytest.mark.change
@pytest.mark.parametrize("count", [300, pytest.param(None, marks=[pytest.mark.nightly, pytest.mark.timeout(900)])])
def test_json_requests(engine: EngineProcess, count: int | None) -> None:
    cases: list[tuple[str, object]] = [
        (f"{service.name}/{method.name}", body)
        for service in v1.DESCRIPTOR.services_by_name.values()
        for method in service.methods
        for body in _bodies(method.input_type)
        if body is not None
    ]
    known: list[tuple[str, object]] = [
        ("LinkService/GetLink", {"\ud800": 1}),
        ("LinkService/GetLink", {"x" * 500_000: 1}),
        ("MirrorTopicService/VerifyMirrorTopics", {"sample_percent": 10**400}),
        *((path, {}) for path in ("LinkService/GetLink%00x", "%ED%A0%80/x", "LinkService/%FF")),
    ]
    for method, body in [*known, *random.Random(0).sample(cases, count or len(cases))]:
        status, text = engine.http(f"/api/{method}", body)
        assert status < 500, (method, json.dumps(body)[:300], text)
        assert status == 200 or len(text) < 5000, (method, text[:300])
    assert "Traceback" not in engine.log()


@pytest.mark.nightly
def test_secrets_in_the_wrong_place_and_bad_files(
    engine: EngineProcess, source_cluster: KafkaCluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    create = ("link", "create", "link", "--remote-bootstrap-server")
    said = [
        engine.run(*create, address, code=1).stderr
        for address in (f"u:{_SECRET}@127.0.0.1:1", f"u:{_SECRET},x@127.0.0.1:1", f"u:{_SECRET}", f"h/?key={_SECRET}")
    ]
    said.append(engine.run(*create, "h", "--config", f"ssl.key.password: {_SECRET}", code=2).stderr)
    assert main.main(["status", "--engine", f"u:{_SECRET}@127.0.0.1:1"]) == 2
    assert (
        "begins with"
        in engine.run(
            "link", "create", "--remote-bootstrap-server", "h", "--engine", engine.endpoint, "-1", code=1
        ).stderr
    )

    path = tmp_path / "file"
    for content in _FILES:
        path.write_bytes(content)
        assert main.main(["verify", "link", "--config", str(path)]) == 2
        for option in _FILE_OPTIONS:
            arguments = [*create, source_cluster.bootstrap_servers, "--dry-run", "--engine", engine.endpoint]
            assert main.main([*arguments, option, str(path)]) in (0, 1, 2), (option, content[:40])
    printed = capsys.readouterr()
    events = engine.run("events", "-o", "json").stdout
    assert "Refused" in events
    assert _SECRET not in "".join([*said, *printed, events, engine.log()])
    assert "unexpectedly" not in printed.err
    assert "Traceback" not in engine.log()
