"""Gateways of the Helm chart, with the real Helm: their resources, and a real gateway with their command and files."""

import subprocess
import sys
import time
import tomllib
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import Producer

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.cli import main
from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.devkit.settings import Listener
from clusterlink_engine.gateway.process import stop_seconds
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls
from engine.deploy.kubernetes.generate import CHART
from tests.support import aging, cutover, reading, topics
from tests.support.certificates import Authority
from tests.support.clusters import DESTINATION, SOURCE
from tests.support.engine import EngineProcess
from tests.support.kubernetes import needs_helm, rendered, run_helm
from tests.support.pods import Manifest, Secrets, certificate_secret
from tests.support.waiting import MAX_WAIT, wait_until
from tests.switchover.gateway import status_of

pytestmark = [pytest.mark.nightly, needs_helm]

_EXAMPLE = ("--values", Path(__file__).parents[3] / "examples/helm/gateways.yaml")
_NAME = "clusterlink-gateway-apps"
_TOKEN, _ADMIN_TOKEN = "token-of-the-gateways", "token-of-the-operator"

_CA = Authority("company-ca")
_SECRETS: Secrets = {
    "clusterlink-api": certificate_secret(_CA, "127.0.0.1"),
    "clusterlink-gateway-token": {"token": f"{_TOKEN}\n"},
    "apps-gateway-tls": certificate_secret(_CA, "127.0.0.1"),
    "caller": certificate_secret(_CA, "gateways"),
    "dr-cluster-ca-cert": {"ca.crt": _CA.pem, "ca.p12": "a store"},
    "old-cluster-ca-cert": {"ca.crt": _CA.pem},
}


def _render(*values: str) -> list[Manifest]:
    return rendered(*_EXAMPLE, *(f"--set={value}" for value in values))


def _one(manifests: Iterable[Manifest], kind: str, name: str = _NAME) -> Manifest:
    (found,) = [one for one in manifests if (one["kind"], one["metadata"]["name"]) == (kind, name)]
    return found


def _template(manifests: Iterable[Manifest], name: str = _NAME) -> Manifest:
    template: Manifest = _one(manifests, "StatefulSet", name)["spec"]["template"]
    return template


def _mounted(manifests: list[Manifest], root: Path) -> list[str]:
    """Write the volumes of the first gateway below `root` instead of /etc/clusterlink, and return its arguments."""
    spec = _template(manifests)["spec"]
    (container,) = spec["containers"]
    volumes = {volume["name"]: volume for volume in spec["volumes"]}

    def moved(text: str) -> str:
        return text.replace("/etc/clusterlink", str(root))

    for mount in container["volumeMounts"]:
        volume = volumes[mount["name"]]
        if "configMap" in volume:
            files = _one(manifests, "ConfigMap", volume["configMap"]["name"])["data"]
        else:
            files = _SECRETS[volume["secret"]["secretName"]]
            files = {item["path"]: files[item["key"]] for item in volume["secret"].get("items", ())} or files
        place = Path(moved(mount["mountPath"]))
        place.mkdir(parents=True)
        for name, text in files.items():
            (place / name).write_text(moved(text))
    assert container["env"] == [{"name": "POD_NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]
    return [moved(argument).replace("$(POD_NAME)", f"{_NAME}-0") for argument in container["args"]]


def _settings(root: Path, *values: str) -> GatewaySettings:
    options = main.make_parser().parse_args(_mounted(_render(*values), root))
    assert all(file.is_file() for file in (options.token_file, options.ca_file, options.key_file) if file)
    return GatewaySettings.model_validate(tomllib.loads(options.config.read_text()))


def test_the_gateway_accepts_its_settings(tmp_path: Path) -> None:
    settings = _settings(
        tmp_path,
        "listenAddress=[::],api.clientCaSecret=callers,gateways.apps.engine.certificateSecret=caller",
        "gateways.apps.route=Shop_EU,gateways.apps.remoteCluster.bootstrapServers=old:9094",
        "gatewayDefaults.settings.limits.max_connections=7,gatewayDefaults.settings.limits.max_request_bytes=2048",
        "gateways.apps.settings.limits.max_request_bytes=50000000",
    )
    assert (settings.route, settings.listen) == ("Shop_EU", "[::]:9192")
    assert settings.remote_cluster.bootstrap_servers == ("old:9094",)
    assert (settings.limits.max_connections, settings.limits.max_request_bytes) == (7, 50_000_000)
    assert settings.tls is not None


@pytest.mark.parametrize(
    ("values", "ca"),
    [
        ("replicaCount=1", "local-ca"),
        ("localCluster.tls.caSecret=,localCluster.tls.enabled=true", "of the image"),
        ("localCluster.tls.caSecret=", None),
        ("gateways.apps.localCluster.bootstrapServers=dr:9092", None),
        ("gateways.apps.localCluster.bootstrapServers=dr:9094,gateways.apps.localCluster.tls.enabled=true", "of the image"),
    ],
)  # fmt: skip
def test_tls_to_the_local_cluster_follows_the_listener(values: str, ca: str | None, tmp_path: Path) -> None:
    tls = _settings(tmp_path, values).local_cluster.tls
    assert (tls and (tls.ca_file.name if tls.ca_file else "of the image")) == ca


def test_a_gateway_gets_no_secret_of_the_engine(tmp_path: Path) -> None:
    manifests = _render()
    _mounted(manifests, tmp_path)
    assert {path.name for path in tmp_path.iterdir()} == {
        "config",
        "token",
        "engine-ca",
        "tls",
        "remote-ca",
        "local-ca",
    }
    assert [path.name for path in (tmp_path / "engine-ca").iterdir()] == ["ca.crt"]
    assert _template(manifests)["spec"]["serviceAccountName"] == _NAME


def test_each_selector_finds_only_its_own_pods() -> None:
    """Otherwise the Service of the API would send calls to gateways, or one route would get the clients of another."""
    manifests = _render("gateways.more.engine.tokenSecret=token")
    names = ("clusterlink", _NAME, "clusterlink-gateway-more")
    pods = {name: _template(manifests, name)["metadata"]["labels"] for name in names}
    for name in names:
        for selector in (
            _one(manifests, "Service", name)["spec"]["selector"],
            _one(manifests, "StatefulSet", name)["spec"]["selector"]["matchLabels"],
            _one(manifests, "PodDisruptionBudget", name)["spec"]["selector"]["matchLabels"],
            _one(manifests, "NetworkPolicy", name)["spec"]["podSelector"]["matchLabels"],
        ):
            assert [pod for pod, labels in pods.items() if labels.items() >= selector.items()] == [name]
    assert _one(manifests, "StatefulSet", names[2])["spec"]["replicas"] == 2
    assert "tls" not in {volume["name"] for volume in _template(manifests, names[2])["spec"]["volumes"]}


def test_clients_reach_every_port_and_gateways_reach_the_api() -> None:
    manifests = _render(
        "gateways.apps.service.port=443,gateways.apps.service.brokerPorts=2",
        "networkPolicy.from[0].ipBlock.cidr=10.0.0.0/8",
    )
    found = [(port["port"], port["targetPort"]) for port in _one(manifests, "Service")["spec"]["ports"]]
    assert found == [(443, 9192), (444, 9193), (445, 9194)]
    assert _one(manifests, "NetworkPolicy")["spec"]["ingress"][0]["ports"] == [{"port": 9192, "endPort": 9194}]
    rule = _one(manifests, "NetworkPolicy", "clusterlink")["spec"]["ingress"][-1]
    assert rule["ports"] == [{"port": "api"}]
    assert _template(manifests)["metadata"]["labels"].items() >= rule["from"][0]["podSelector"]["matchLabels"].items()


@pytest.mark.parametrize(
    ("change", "restarts"),
    [
        ("image.tag=v2,settings.workers=2,replicaCount=3,podAnnotations.a=b,api.tokens[0].name=other", False),
        ("gateways.apps.replicaCount=3,gateways.apps.service.brokerPorts=30", False),
        ("gateways.more.engine.tokenSecret=token", False),
        ("gateways.apps.settings.limits.max_connections=7", True),
        ("gateways.apps.image.tag=v2", True),
    ],
)
def test_gateways_restart_only_for_their_own_changes(change: str, restarts: bool) -> None:
    pinned = "gatewayDefaults.image.tag=v1"
    assert (_template(_render(pinned)) != _template(_render(pinned, change))) is restarts


@pytest.mark.parametrize(("own", "image"), [("", "clusterlink@sha256:1"), ("2", "clusterlink:2")])
def test_gateways_have_the_version_of_the_engine_unless_they_have_their_own(own: str, image: str) -> None:
    manifests = rendered(*_EXAMPLE, "--set=image.digest=sha256:1", f"--set-string=gateways.apps.image.tag={own}")
    assert _template(manifests)["spec"]["containers"][0]["image"] == image


@pytest.mark.parametrize(
    ("values", "said"),
    [
        ("api.certManager.issuer=", "gateways is set, but the API has no certificate"),
        ("api.tokens[1].role=viewer", "api.tokens has no entry with the role gateway"),
        ("api.clientCaSecret=callers", "gateways.apps.engine.certificateSecret is empty"),
        ("api.certManager.dnsNames[0]=a.example.com", "dnsNames lacks clusterlink.default.svc"),
        ("localCluster.authentication.type=tls", "client certificates, which do not pass a gateway"),
        ("gateways.more.replicaCount=1", "gateways.more.engine.tokenSecret is empty"),
        ("gateways.Shop_EU.replicaCount=1", "set `route: Shop_EU` in the entry"),
        (f"gateways.{'a' * 33}.replicaCount=1", "has 53 characters, but a StatefulSet can have 52"),
        ("gateways.apps.engine.publicCa=true,gateways.apps.engine.caSecret=a", "are both set"),
        ("gateways.apps.service.port=65530", "service.port is 65530, so its 16 ports"),
        ("gateways.apps.service.externalTrafficPolicy=Local", "but the type is ClusterIP"),
        ("gateways.apps.service.loadBalancerSourceRanges[0]=10.0.0.0/8", "but the type is ClusterIP"),
        ("gateways.apps.settings.name=a", "gateways.apps.settings.name is set, but"),
        ("gateways.apps.settings.limits.max_connection=1", "max_connection"),
        ("gateways.apps.replicas=3", "replicas"),
        ("gatewayDefaults.service.brokerPorts=0", "brokerPorts"),
    ],
)
def test_wrong_values_are_refused_with_what_to_do(values: str, said: str) -> None:
    result = run_helm("template", "clusterlink", CHART, *_EXAMPLE, "--set", values)
    assert result.returncode != 0
    assert said in result.stderr


@pytest.mark.parametrize(
    ("values", "has_http"),
    [
        ("replicaCount=1", True),
        ("gatewayDefaults.image.tag=v1", True),
        ("gatewayDefaults.image.tag=v2,gateways.apps.http=enabled", True),
        ("gateways.apps.http=disabled", False),
    ],
)
def test_only_a_gateway_that_has_health_checks_is_asked_for_them(values: str, has_http: bool) -> None:
    manifests = _render(values)
    (container,) = _template(manifests)["spec"]["containers"]
    settings = tomllib.loads(_one(manifests, "ConfigMap")["data"]["gateway.toml"])
    assert settings.get("http") == ({"listen": "0.0.0.0:7172"} if has_http else None)
    assert ({"name": "http", "containerPort": 7172} in container["ports"]) is has_http
    for probe in ("livenessProbe", "readinessProbe"):
        assert ("httpGet" if has_http else "tcpSocket") in container[probe]


def test_prometheus_reaches_the_metrics_and_clients_do_not() -> None:
    manifests = _render("monitoring.serviceMonitor.enabled=true,networkPolicy.from[0].ipBlock.cidr=10.0.0.0/8")
    monitor = _one(manifests, "ServiceMonitor", "clusterlink-gateways")["spec"]
    services = (one for one in manifests if one["kind"] == "Service")
    (service,) = [
        one for one in services if one["metadata"]["labels"].items() >= monitor["selector"]["matchLabels"].items()
    ]
    assert [port["name"] for port in service["spec"]["ports"]] == [monitor["endpoints"][0]["port"]]
    assert _template(manifests)["metadata"]["labels"].items() >= service["spec"]["selector"].items()
    assert _one(manifests, "NetworkPolicy")["spec"]["ingress"][1:] == [
        {"ports": [{"port": "http"}], "from": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]}
    ]


@pytest.mark.parametrize("values", ["workers=2", "drain_ms=0", "drain_ms=120500"])
def test_a_pod_has_time_to_stop(values: str, tmp_path: Path) -> None:
    values = f"gateways.apps.settings.{values}"
    needed = 5 + stop_seconds(_settings(tmp_path, values))
    assert needed < _template(_render(values))["spec"]["terminationGracePeriodSeconds"] < needed + 10


def test_a_gateway_with_the_command_and_the_files_of_the_chart(
    start_cluster: Callable[..., KafkaCluster], log_directory: Path, topic_name: str, tmp_path: Path
) -> None:
    """With TLS to the clients, the engine and both clusters. Only its addresses and the root of its files differ."""
    broker = _CA.issue("broker", "127.0.0.1")
    remote, local = (
        start_cluster(listeners={"TLS": Listener("SSL", broker.certificate, broker.key)}, past=past)
        for past in (SOURCE, DESTINATION)
    )
    for name, text in _SECRETS["clusterlink-api"].items():
        (tmp_path / name).write_text(text)
    api = {
        "tls": {"certificate_file": tmp_path / "tls.crt", "key_file": tmp_path / "tls.key"},
        "tokens": [
            {"name": role, "role": role, "sha256": hash_of(token)}
            for role, token in (("admin", _ADMIN_TOKEN), ("gateway", _TOKEN))
        ],
    }
    settings = {"api": api, "replication": {"session_ms": 10_000}}
    port = ports.free_ports(3).start
    address = f"127.0.0.1:{port}"
    with ExitStack() as stack:
        engine = EngineProcess(
            local.bootstrap_servers, log_directory, settings=settings, token=_ADMIN_TOKEN, tls=Tls(_CA.pem)
        )
        stack.callback(engine.close)
        engine.start()
        topics.create(remote.bootstrap_servers, topic_name, partitions=1)
        engine.create_link("dr", remote.bootstrap_servers, mode=v1.LINK_MODE_BIDIRECTIONAL)
        engine.create_mirror("dr", topic_name)
        cutover.wait_for_state(engine, [topic_name], "ACTIVE")
        (tmp_path / "token").write_text(_ADMIN_TOKEN)
        login = (f"--token-file={tmp_path / 'token'}", f"--ca-file={tmp_path / 'ca.crt'}")
        engine.run("route", "create", "apps", "--link", "dr", "--advertise", address, *login)
        manifests = _render(
            f"gateways.apps.engine.address={engine.endpoint}",
            f"gateways.apps.remoteCluster.bootstrapServers={remote.servers('TLS')}",
            f"gateways.apps.localCluster.bootstrapServers={local.servers('TLS')}",
            "gateways.apps.localCluster.tls.caSecret=dr-cluster-ca-cert",
        )
        http = f"127.0.0.1:{ports.free_port()}"
        arguments = [*_mounted(manifests, tmp_path / "pod"), f"--listen={address}", f"--http-listen={http}"]
        log = tmp_path / "gateway.log"

        def start() -> subprocess.Popen[bytes]:
            with log.open("ab") as output:
                command = [sys.executable, "-P", "-m", "clusterlink_engine", *arguments]
                process = stack.enter_context(subprocess.Popen(command, stdout=output, stderr=output))
            stack.callback(process.kill)
            return process

        def passes(probe: str) -> bool:
            return status_of(http, _template(manifests)["spec"]["containers"][0][probe]["httpGet"]["path"]) == 200

        def gateways() -> list[tuple[str, bool]]:
            route = cutover.as_json(engine, "route", "describe", "apps", *login)
            return [(one["name"], one["is_silent"]) for one in route["gateways"]]

        tls = {"security.protocol": "SSL", "ssl.ca.pem": _CA.pem}
        producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "log_level": 0, **tls})

        def write() -> None:
            producer.produce(topic_name, b"order")
            assert producer.flush(MAX_WAIT) == 0, log.read_text()

        # A pod is not ready before its first orders, and stays ready without the engine.
        engine.stop()
        gateway = start()
        wait_until(lambda: "the gateway waits for it" in log.read_text(), "the gateway to wait")
        assert passes("livenessProbe")
        assert not passes("readinessProbe")
        engine.start()
        wait_until(lambda: passes("readinessProbe"), "the gateway to be ready")
        engine.stop()
        wait_until(lambda: "clients keep working" in log.read_text(), "the gateway to miss the engine")
        assert passes("readinessProbe")
        write()
        engine.start()

        # The successor of a killed pod takes its place, so nothing prevents a switchover.
        gateway.kill()
        gateway.wait()
        gateway = start()
        wait_until(lambda: passes("readinessProbe"), "the successor to be ready")
        assert gateways() == [(f"{_NAME}-0", False)]
        write()
        cutover.wait_for_state(engine, [topic_name], "ACTIVE")
        moved = cutover.as_json(engine, "switchover", "apps", "--to", "local", "--max-pause", "20s", *login)
        assert moved["route"]["active"] == "LOCAL"
        write()
        assert len(reading.visible(local.bootstrap_servers, topic_name)) == aging.VISIBLE_RECORDS + 3

        # A pod that is deleted leaves the route in time.
        spec = _template(manifests)["spec"]
        deadline = time.monotonic() + spec["terminationGracePeriodSeconds"]
        program, *hook = spec["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]
        subprocess.run([Path(sys.executable).with_name(program), *hook], check=True)
        gateway.terminate()
        assert gateway.wait(deadline - time.monotonic()) == 0
        assert gateways() == []
        assert [line for line in log.read_text().splitlines() if "ERROR" in line or "handshake" in line] == []
