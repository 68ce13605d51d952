"""Pods without Kubernetes: what the kubelet would start from rendered manifests."""

import base64
import re
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from tests.support.certificates import Authority
from tests.support.networks import Container, Network

Manifest = Mapping[str, Any]
Secrets = dict[str, dict[str, str]]


def secrets_of(manifests: Iterable[Manifest]) -> Secrets:
    """Return the content of all Secrets by name, with those that cert-manager would create."""
    found: Secrets = {}
    cas: dict[str, Authority] = {}
    manifests = list(manifests)
    for manifest in manifests:
        if manifest["kind"] == "Secret":
            found[manifest["metadata"]["name"]] = {
                **manifest.get("stringData", {}),
                **{key: base64.b64decode(value).decode() for key, value in manifest.get("data", {}).items()},
            }
    issuers = {manifest["metadata"]["name"]: manifest["spec"] for manifest in manifests if manifest["kind"] == "Issuer"}
    certificates = [manifest["spec"] for manifest in manifests if manifest["kind"] == "Certificate"]
    for wanted in sorted(certificates, key=lambda wanted: not wanted.get("isCA", False)):
        issuer = issuers.get(wanted["issuerRef"]["name"], {"outside": True})
        if wanted.get("isCA"):
            assert "selfSigned" in issuer
            cas[wanted["secretName"]] = Authority(wanted["commonName"])
            continue
        signer = cas[issuer["ca"]["secretName"]] if "ca" in issuer else Authority("outside")
        found[wanted["secretName"]] = certificate_secret(signer, *wanted["dnsNames"])
    return found


def certificate_secret(authority: Authority, *names: str) -> dict[str, str]:
    """Return the content of a Secret as cert-manager creates it."""
    issued = authority.issue("", *names)
    return {"tls.crt": issued.certificate, "tls.key": issued.key, "ca.crt": authority.pem}


class Pod(Container):
    """The first container of a pod of a StatefulSet, with the files of its Secrets."""

    def __init__(
        self, stateful_set: Manifest, number: int, content: Secrets, network: Network, directory: Path
    ) -> None:
        """Prepare the pod with this number."""
        name = f"{stateful_set['metadata']['name']}-{number}"
        self._spec = stateful_set["spec"]["template"]["spec"]
        self._container = self._spec["containers"][0]
        self._address = f"{name}.{stateful_set['spec']['serviceName']}.default.svc"
        super().__init__(name, self._container["args"], _variables(self._container["env"], name), network, directory)
        volumes = {volume["name"]: volume for volume in self._spec["volumes"]}
        for mount in self._container["volumeMounts"]:
            volume = volumes[mount["name"]]
            if "emptyDir" in volume:
                assert mount["mountPath"] == "/tmp"  # noqa: S108 - the directory of the pod
                continue
            place = self.etc / Path(mount["mountPath"]).relative_to("/etc")
            place.mkdir(parents=True)
            for key, text in content[volume["secret"]["secretName"]].items():
                (place / key).write_text(text)

    def start(self, address: str = "") -> None:
        """Start the pod with its name in the headless Service."""
        super().start(address or self._address)

    def probe(self, name: str) -> int:
        """Return the HTTP status of a probe, as the kubelet asks for it."""
        wanted = self._container[name]["httpGet"]
        port = next(port["containerPort"] for port in self._container["ports"] if port["name"] == wanted["port"])
        url = f"{wanted['scheme'].lower()}://{self._network.hosts[self._address]}:{port}{wanted['path']}"
        command = ["curl", "--silent", "--insecure", "--max-time", "10", "--output", "/dev/null"]
        command += ["--write-out", "%{http_code}", url]
        return int(subprocess.run(command, check=False, capture_output=True, text=True).stdout)

    def stop(self, seconds: float = 0) -> int:
        """Stop the pod as Kubernetes does, and return the exit code."""
        return super().stop(seconds or self._spec["terminationGracePeriodSeconds"])


def _variables(declared: Iterable[Mapping[str, Any]], pod: str) -> dict[str, str]:
    """Return the variables of a container. Later ones can refer to earlier ones."""
    found: dict[str, str] = {}
    for variable in declared:
        if "valueFrom" in variable:
            assert variable["valueFrom"] == {"fieldRef": {"fieldPath": "metadata.name"}}
            found[variable["name"]] = pod
        else:
            found[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda known: found[known[1]], variable["value"])
    return found
