"""What `clusterlink serve` checks and sets before the engine starts."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.commands import run


def test_the_engine_is_refused_by_key_where_it_would_be_open(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "clusterlink.toml"
    servers = '[local_cluster]\nbootstrap_servers = ["127.0.0.1:1"]\n'
    file.write_text(servers + '[api]\nlisten = "0.0.0.0:7171"\n')
    assert run("serve", "--config", str(file)) == 2
    assert capsys.readouterr().err.startswith("clusterlink: api.listen: 0.0.0.0:7171 is not a loopback address")
    file.write_text(servers + '[api]\ntls = { certificate_file = "/missing.pem", key_file = "/missing.key" }\n')
    assert run("serve", "--config", str(file)) == 2
    assert capsys.readouterr().err.startswith("clusterlink: api.tls.certificate_file: /missing.pem cannot be read")


def test_serve_allows_as_many_connections_as_the_system_and_no_core_dump(tmp_path: Path) -> None:
    """In a process of its own, because limits cannot be raised again."""
    config = tmp_path / "engine.toml"
    config.write_text('[local_cluster]\nbootstrap_servers = ["127.0.0.1:1"]\n')
    code = f"""
import resource
from clusterlink_engine.app import process
from clusterlink_engine.cli import main

async def serve(*_):
    print(*resource.getrlimit(resource.RLIMIT_NOFILE), *resource.getrlimit(resource.RLIMIT_CORE))

process.serve = serve
resource.setrlimit(resource.RLIMIT_NOFILE, (100, 200))
main.main(["serve", "--config", {str(config)!r}])
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout.split() == ["200", "200", "0", "0"], done.stderr
