"""Prometheus on the loopback interface, which scrapes every second."""

import json
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from clusterlink_engine.devkit import ports
from tests.support.waiting import wait_until

needs_prometheus = pytest.mark.needs("prometheus")


class Prometheus:
    """Client of a running Prometheus."""

    def __init__(self, address: str) -> None:
        self._address = address

    def query(self, expression: str) -> list[dict[str, Any]]:
        """Return the series of an instant query. A query that Prometheus refuses is an error."""
        parameters = urllib.parse.urlencode({"query": expression})
        with urllib.request.urlopen(f"http://{self._address}/api/v1/query?{parameters}", timeout=30) as response:
            found: list[dict[str, Any]] = json.load(response)["data"]["result"]
            return found

    def alerts(self) -> dict[str, str]:
        """Return the states of all alerts that are pending or firing, by name."""
        return {series["metric"]["alertname"]: series["metric"]["alertstate"] for series in self.query("ALERTS")}


@contextmanager
def scraping(targets: Sequence[str], rules: Path, directory: Path, **options: Any) -> Iterator[Prometheus]:
    """Run Prometheus with these targets, as the job `clusterlink`, and with these rules and options of the job."""
    job = {"job_name": "clusterlink", "static_configs": [{"targets": list(targets)}], **options}
    address = f"127.0.0.1:{ports.free_port()}"
    settings = directory / "prometheus.yaml"
    settings.write_text(
        yaml.safe_dump(
            {
                "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
                "rule_files": [str(rules)],
                "scrape_configs": [job],
            }
        )
    )
    command = ["prometheus", f"--config.file={settings}", f"--storage.tsdb.path={directory / 'data'}"]
    with (directory / "prometheus.log").open("wb") as log:
        process = subprocess.Popen([*command, f"--web.listen-address={address}"], stdout=log, stderr=log)
    try:
        client = Prometheus(address)
        wait_until(lambda: client.query("up"), "Prometheus to scrape")
        yield client
    finally:
        process.kill()
        process.wait()
