"""API server of Kubernetes, without nodes: it validates and stores resources, but runs nothing."""

import json
import os
import secrets
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from clusterlink_engine.devkit import ports
from engine.deploy.kubernetes.generate import CHART
from tests.support.pods import Manifest
from tests.support.waiting import wait_until

needs_helm = pytest.mark.needs("helm")
needs_api_server = pytest.mark.needs("helm", "kube-apiserver", "kubectl", "etcd", "go", "openssl")

# Modules that contain the definitions of resources that the chart uses, and their files.
_DEFINITIONS = {
    "github.com/cert-manager/cert-manager@v1.21.3": (
        "deploy/crds/cert-manager.io_certificates.yaml",
        "deploy/crds/cert-manager.io_issuers.yaml",
    ),
    "github.com/prometheus-operator/prometheus-operator@v0.92.1": (
        "example/prometheus-operator-crd/monitoring.coreos.com_servicemonitors.yaml",
        "example/prometheus-operator-crd/monitoring.coreos.com_prometheusrules.yaml",
    ),
}


def run_helm(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    """Run Helm without a cluster."""
    return subprocess.run(["helm", *arguments], check=False, capture_output=True, text=True)


def rendered(*arguments: str | Path) -> list[Manifest]:
    """Return the resources of the chart for a release with the name clusterlink."""
    result = run_helm("template", "clusterlink", CHART, *arguments)
    assert result.returncode == 0, result.stderr
    return [manifest for manifest in yaml.safe_load_all(result.stdout) if manifest]


class ApiServer:
    """Running API server.

    Attributes:
        environment: Variables with which kubectl and Helm use it.
    """

    def __init__(self, address: str, token: str, directory: Path) -> None:
        """Write the configuration for clients."""
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {"server": address, "insecure-skip-tls-verify": True}}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        file = directory / "kubeconfig"
        file.write_text(json.dumps(config))
        file.chmod(0o600)
        self.environment = {**os.environ, "KUBECONFIG": str(file), "HOME": str(directory)}

    def run(self, *command: str, **options: object) -> str:
        """Run kubectl or Helm, and return what it prints."""
        result = subprocess.run(command, env=self.environment, check=False, capture_output=True, text=True, **options)  # type: ignore[call-overload]
        assert result.returncode == 0, result.stdout + result.stderr
        return str(result.stdout)

    @property
    def version(self) -> str:
        """Version of the server, such as `1.34.3`."""
        found = json.loads(self.run("kubectl", "version", "--output=json"))["serverVersion"]["gitVersion"]
        return str(found).removeprefix("v")

    def is_ready(self) -> bool:
        """Return whether the server responds."""
        command = ["kubectl", "get", "--raw", "/readyz"]
        return subprocess.run(command, env=self.environment, check=False, capture_output=True).returncode == 0


@contextmanager
def api_server(directory: Path) -> Iterator[ApiServer]:
    """Run an API server on the loopback interface that knows cert-manager and the Prometheus Operator."""
    store, peers, port = (ports.free_port() for _ in range(3))
    token = secrets.token_hex(16)
    (directory / "tokens.csv").write_text(f'{token},admin,admin,"system:masters"\n')
    key = directory / "accounts.key"
    subprocess.run(["openssl", "genrsa", "-out", str(key), "2048"], check=True, capture_output=True)
    commands = {
        "etcd": [
            f"--data-dir={directory / 'etcd'}",
            *(f"--{name}=http://127.0.0.1:{store}" for name in ("listen-client-urls", "advertise-client-urls")),
            *(f"--{name}=http://127.0.0.1:{peers}" for name in ("listen-peer-urls", "initial-advertise-peer-urls")),
            f"--initial-cluster=default=http://127.0.0.1:{peers}",
        ],
        "kube-apiserver": [
            f"--etcd-servers=http://127.0.0.1:{store}",
            "--bind-address=127.0.0.1",
            f"--secure-port={port}",
            f"--cert-dir={directory / 'certificates'}",
            f"--token-auth-file={directory / 'tokens.csv'}",
            "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.0.0.0/24",
            "--watch-cache=false",  # It needs a newer etcd than conda-forge has.
            "--service-account-issuer=https://localhost",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
        ],
    }
    processes = []
    try:
        for program, arguments in commands.items():
            with (directory / f"{program}.log").open("wb") as log:
                processes.append(subprocess.Popen([program, *arguments], stdout=log, stderr=log))
        server = ApiServer(f"https://127.0.0.1:{port}", token, directory)
        wait_until(server.is_ready, "the API server", pause=0.5)
        definitions = _definitions(directory)
        # An older Kubernetes does not know all fields of the definitions.
        server.run("kubectl", "create", "--validate=warn", *(f"--filename={path}" for path in definitions))
        server.run("kubectl", "wait", "--for=condition=Established", "crd", "--all", "--timeout=60s")
        yield server
    finally:
        for process in reversed(processes):
            process.kill()
            process.wait()


def _definitions(directory: Path) -> Sequence[Path]:
    """Return the files with the definitions, as their authors publish them."""
    found = []
    for module, files in _DEFINITIONS.items():
        command = ["go", "mod", "download", "-json", module]
        result = subprocess.run(command, cwd=directory, check=True, capture_output=True, text=True)
        found += [Path(json.loads(result.stdout)["Dir"]) / file for file in files]
    return found
