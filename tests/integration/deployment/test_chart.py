"""The Helm chart with the real Helm and a real API server of Kubernetes."""

import json
import re
import tomllib
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
import yaml
from confluent_kafka.admin import AclOperation, ResourcePatternType, ResourceType

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.devkit.settings import Listener
from engine.deploy.kubernetes.generate import CHART
from tests.support import produce, rights, topics
from tests.support.certificates import Authority
from tests.support.clusters import DESTINATION
from tests.support.engine import STATE_KEY
from tests.support.equality import assert_becomes_equal
from tests.support.kubernetes import ApiServer, api_server, needs_api_server, needs_helm, rendered, run_helm
from tests.support.networks import Network, needs_networks
from tests.support.pods import Manifest, Pod, Secrets, secrets_of
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.nightly, needs_helm]

_ROOT = Path(__file__).parents[3]
_EXAMPLES = sorted((_ROOT / "examples/helm").glob("*.yaml"))


@pytest.fixture(scope="module")
def kubernetes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    with api_server(tmp_path_factory.mktemp("kubernetes")) as server:
        yield server


@pytest.mark.parametrize("values", _EXAMPLES, ids=lambda path: path.stem)
def test_helm_finds_nothing_to_complain_about(values: Path) -> None:
    result = run_helm("lint", "--strict", CHART, "--values", values)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "[WARNING]" not in result.stdout


@needs_api_server
@pytest.mark.parametrize("values", _EXAMPLES, ids=lambda path: path.stem)
def test_kubernetes_accepts_every_resource(kubernetes: ApiServer, values: Path) -> None:
    """Unknown fields and duplicate keys are errors. The definitions of the operators are their own."""
    printed = run_helm("template", "clusterlink", CHART, "--values", values, "--kube-version", kubernetes.version)
    assert printed.returncode == 0, printed.stderr
    command = ["kubectl", "create", "--dry-run=server", "--validate=strict", "--filename=-"]
    accepted = kubernetes.run(*command, input=printed.stdout).splitlines()
    assert len(accepted) == printed.stdout.count("\nkind: ")


@needs_api_server
@pytest.mark.parametrize(
    "service",
    [
        {"type": "LoadBalancer", "port": 443, "externalTrafficPolicy": "Local", "loadBalancerSourceRanges": ["10.0.0.0/8"]},
        {"type": "NodePort", "port": 30192},
    ],
    ids=lambda service: service["type"],
)  # fmt: skip
def test_kubernetes_accepts_gateways_for_other_machines(kubernetes: ApiServer, service: Manifest) -> None:
    values = ("--values", _ROOT / "examples/helm/gateways.yaml")
    manifests = rendered(*values, "--set-json", f"gateways.apps.service={json.dumps(service)}")
    command = ["kubectl", "create", "--dry-run=server", "--validate=strict", "--filename=-"]
    assert len(kubernetes.run(*command, input=yaml.safe_dump_all(manifests)).splitlines()) == len(manifests)


@needs_api_server
def test_pods_are_admitted_at_the_strictest_level(kubernetes: ApiServer) -> None:
    """Of the Pod Security Standards, which many clusters enforce."""
    level = "pod-security.kubernetes.io/enforce=restricted"
    kubernetes.run("kubectl", "create", "namespace", "strict")
    kubernetes.run("kubectl", "label", "namespace", "strict", level)
    for account in ("clusterlink", "clusterlink-gateway-apps"):
        kubernetes.run("kubectl", "create", "serviceaccount", account, "--namespace=strict")
    for values in _EXAMPLES:
        stateful_sets = [manifest for manifest in rendered("--values", values) if manifest["kind"] == "StatefulSet"]
        assert stateful_sets
        for stateful_set in stateful_sets:
            metadata = {"name": f"{values.stem}-{stateful_set['metadata']['name']}"}
            spec = stateful_set["spec"]["template"]["spec"]
            pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
            kubernetes.run("kubectl", "create", "--namespace=strict", "--filename=-", input=json.dumps(pod))


@needs_api_server
def test_an_installation_can_be_changed_and_removed(kubernetes: ApiServer, tried: Callable[..., None]) -> None:
    """Between the examples, in which nothing is the same but the name."""
    for values in _EXAMPLES:
        kubernetes.run("helm", "upgrade", "--install", "clusterlink", str(CHART), "--values", str(values))
    kubernetes.run("helm", "uninstall", "clusterlink")
    left = kubernetes.run("kubectl", "get", "all,secrets,certificates", "--output=name").split()
    assert left == ["service/kubernetes"]
    (helm,) = re.findall(r"^v([\d.]+)", kubernetes.run("helm", "version", "--short"))
    tried(kubernetes=kubernetes.version, helm=helm)


@pytest.mark.parametrize(
    ("values", "said"),
    [
        ("replicaCount=2", ("localCluster.bootstrapServers is empty.", "replicaCount is 2, but", "peers.certManager.enabled")),
        ("api.tokens[0].name=ci", ("api.tokens.0", "role", "sha256")),
        ("settings.replication.buffer_byte=1", ("settings.replication", "buffer_byte")),
        ("localCluster.authentication.secret=ci", ("localCluster.authentication.type is empty",)),
        ("localCluster.authentication.type=tls", ("localCluster.authentication.secret is empty",)),
        ("api.secret=ci", ("api.tokens is empty",)),
        ("service.type=NodePort", ("service.type is NodePort, but", "api.certManager.issuer")),
        # Otherwise these would be accepted, and have no effect.
        ("service.annotations.a=b", ("service.annotations is set, but the API has no certificate",)),
        ("api.certManager.dnsNames[0]=a", ("api.certManager.dnsNames is set, but the API has no certificate",)),
        ("localCluster.authentication.username=ci", ("localCluster.authentication.username is set, but",)),
        ("serviceAccount.name=ci,serviceAccount.annotations.a=b", ("serviceAccount.annotations is set, but",)),
        ("settings.http.listen=0.0.0.0:80", ("settings.http.listen is set, but",)),
        ("settings.peers.advertised=ci", ("settings.peers.advertised is set, but",)),
    ],
)  # fmt: skip
def test_wrong_values_are_refused_with_what_to_do(values: str, said: tuple[str, ...]) -> None:
    result = run_helm("template", "clusterlink", CHART, "--set", values)
    assert result.returncode != 0
    printed = result.stderr.replace("/", ".")  # Helm 4 writes the place of a value as a path.
    for words in said:
        assert words in printed


@pytest.mark.parametrize(
    ("values", "protocol"),
    [
        ("settings.local_cluster.sasl.mechanism=AWS_MSK_IAM,localCluster.tls.enabled=true", "SASL_SSL"),
        ("settings.local_cluster.sasl.mechanism=OAUTHBEARER", "SASL_PLAINTEXT"),
        ("settings.local_cluster.tls.ca_file=/ca.pem", "SSL"),
        ("settings.local_cluster.security_protocol=SSL", "SSL"),
    ],
)
def test_the_protocol_fits_the_credentials_in_the_settings(values: str, protocol: str) -> None:
    secrets = secrets_of(rendered("--set", f"localCluster.bootstrapServers=dr:9092,{values}"))
    settings = tomllib.loads(secrets["clusterlink-settings"]["clusterlink.toml"])
    assert settings["local_cluster"]["security_protocol"] == protocol


def test_fields_of_the_service_monitor_replace_those_of_the_chart() -> None:
    """Except for the relabelings: without those of the chart, the alerts could not tell engines apart."""
    fields = "interval=60s,monitoring.serviceMonitor.endpoint.relabelings[0].action=drop"
    values = f"localCluster.bootstrapServers=dr:9092,monitoring.serviceMonitor.endpoint.{fields}"
    manifests = rendered("--set", values, "--set", "monitoring.serviceMonitor.enabled=true")
    (monitor,) = [manifest for manifest in manifests if manifest["kind"] == "ServiceMonitor"]
    (endpoint,) = monitor["spec"]["endpoints"]
    assert endpoint["interval"] == "60s"
    assert [entry.get("targetLabel", entry.get("action")) for entry in endpoint["relabelings"]] == [
        *("job", "instance"),
        "drop",
    ]


@pytest.mark.parametrize("kind", ["", "LoadBalancer"])
def test_a_load_balancer_for_connectors_publishes_only_their_port(kind: str) -> None:
    values = f"api.connectors=true,connectorService.type={kind}"
    manifests = rendered("--values", _ROOT / "examples/helm/open-api.yaml", "--set", values)
    services = {each["metadata"]["name"]: each["spec"] for each in manifests if each["kind"] == "Service"}
    ports = {name: [port["port"] for port in spec["ports"]] for name, spec in services.items()}
    assert (ports["clusterlink-connectors"], ports["clusterlink"]) == ([7174], [7171, 7172])
    assert services["clusterlink-connectors"]["type"] == (kind or "ClusterIP")


def test_common_labels_are_everywhere_but_in_selectors() -> None:
    """Selectors of a StatefulSet cannot be changed, so an upgrade with another label would fail."""
    labels = "commonLabels.team=data,commonLabels.tier=a,podLabels.tier=b"
    manifests = rendered("--values", _ROOT / "examples/helm/open-api.yaml", "--set", labels)
    for manifest in manifests:
        assert manifest["metadata"]["labels"].items() >= {"team": "data", "tier": "a"}.items()
        assert "team" not in str(manifest["spec"].get("selector") if "spec" in manifest else "")
    (stateful_set,) = [manifest for manifest in manifests if manifest["kind"] == "StatefulSet"]
    pod = stateful_set["spec"]["template"]["metadata"]["labels"]
    assert pod.items() >= {"team": "data", "tier": "b"}.items()


@pytest.mark.parametrize(("version", "policy"), [("1.25.0", None), ("1.27.3-eks-1", "AlwaysAllow")])
def test_pods_that_are_not_ready_do_not_prevent_the_drain_of_a_node(version: str, policy: str | None) -> None:
    manifests = rendered("--values", _ROOT / "examples/helm/strimzi.yaml", "--kube-version", version)
    (budget,) = [manifest for manifest in manifests if manifest["kind"] == "PodDisruptionBudget"]
    assert budget["spec"].get("unhealthyPodEvictionPolicy") == policy


def _grant(cluster: KafkaCluster, user: str) -> None:
    """Grant the permissions of the KafkaUser, as the User Operator does."""
    definition = yaml.safe_load((_ROOT / "examples/strimzi/kafka-user.yaml").read_text())
    kinds = {"topic": "TOPIC", "group": "GROUP", "transactionalId": "TRANSACTIONAL_ID", "cluster": "BROKER"}
    wanted = [
        (
            ResourceType[kinds[acl["resource"]["type"]]],
            acl["resource"].get("name", "kafka-cluster"),
            ResourcePatternType.LITERAL,
            AclOperation[re.sub(r"(?<!^)(?=[A-Z])", "_", operation).upper()],
        )
        for acl in definition["spec"]["authorization"]["acls"]
        for operation in acl["operations"]
    ]
    rights.grant(cluster.bootstrap_servers, user, wanted)


def _is_ready(pod: Pod) -> bool:
    return pod.probe("readinessProbe") == 200


@needs_networks
def test_a_single_pod_gets_company(start_cluster: Callable[..., KafkaCluster], tmp_path: Path) -> None:
    """Kubernetes replaces the old pod only when the new one is ready, and they cannot reach each other.

    The old pod was started without `peers`, as for a first try.
    """
    cluster = start_cluster(
        listeners={"PODS": Listener("PLAINTEXT", advertised="dr-kafka-bootstrap:9092")}, past=DESTINATION
    )
    values = ("--values", _ROOT / "examples/helm/one-process.yaml")
    before, after = rendered(*values), rendered(*values, "--set", "replicaCount=2,peers.certManager.enabled=true")
    content = secrets_of(after)
    with ExitStack() as stack:
        network = stack.enter_context(Network().running())
        stack.enter_context(network.serving("dr-kafka-bootstrap", 9092, cluster.nodes[0].ports["PODS"]))

        def started(manifests: list[Manifest], number: int, content: Secrets, name: str) -> Pod:
            (stateful_set,) = [manifest for manifest in manifests if manifest["kind"] == "StatefulSet"]
            directory = tmp_path / name
            directory.mkdir()
            pod = Pod(stateful_set, number, content, network, directory)
            stack.callback(pod.close)
            pod.start()
            wait_until(partial(_is_ready, pod), f"the {name} pod to be ready")
            return pod

        old = started(before, 0, secrets_of(before), "old")
        new = started(after, 1, content, "new")
        assert old.stop() == 0, old.log
        replaced = started(after, 0, content, "replaced")
        network.write_hosts(new.etc / "hosts")
        wait_until(lambda: replaced.run("status").count("32 shards") == 2, "both pods to share the work")
        for pod in (new, replaced):
            assert pod.stop() == 0, pod.log


@needs_networks
def test_two_pods_share_the_work_over_tls(
    start_cluster: Callable[..., KafkaCluster], topic_name: str, tmp_path: Path
) -> None:
    """With exactly the arguments, variables and files of the chart, beside a cluster that is secured as Strimzi does it.

    The cluster is also the source. The link authenticates with a password, which the pods have to exchange.
    """
    authority = Authority("cluster-ca")
    server = authority.issue("dr-kafka", "dr-kafka-bootstrap")
    listeners = {
        "TLS": Listener("SSL", server.certificate, server.key, authority.pem, "dr-kafka-bootstrap:9093"),
        "SOURCE": Listener("SASL_PLAINTEXT", advertised="source-kafka:9092"),
    }
    super_users = {"super.users": "User:ANONYMOUS;User:mirror"}
    cluster = start_cluster(users={"mirror": "a-secret"}, listeners=listeners, settings=super_users)
    _grant(cluster, "CN=clusterlink")

    user = authority.issue("clusterlink")
    manifests = rendered("--values", _ROOT / "examples/helm/strimzi.yaml")
    content = {
        **secrets_of(manifests),
        "dr-cluster-ca-cert": {"ca.crt": authority.pem, "ca.p12": "a store", "ca.password": "of the store"},
        "clusterlink": {"ca.crt": authority.pem, "user.crt": user.certificate, "user.key": user.key},
        "clusterlink-state": {"state.key": STATE_KEY},
    }
    (stateful_set,) = [manifest for manifest in manifests if manifest["kind"] == "StatefulSet"]
    with ExitStack() as stack:
        network = stack.enter_context(Network().running())
        for name, port in (("dr-kafka-bootstrap", 9093), ("source-kafka", 9092)):
            listener = "TLS" if port == 9093 else "SOURCE"
            stack.enter_context(network.serving(name, port, cluster.nodes[0].ports[listener]))
        pods = [Pod(stateful_set, number, content, network, tmp_path) for number in range(2)]
        for pod in pods:
            stack.callback(pod.close)
            pod.start()
        for pod in pods:
            network.write_hosts(pod.etc / "hosts")
        for pod in pods:
            wait_until(partial(_is_ready, pod), f"{pod.name} to be ready")
        said = pods[0].run("status")
        assert "clusterlink-0 (pid 1, 32 shards)" in said
        assert "clusterlink-1 (pid 1, 32 shards)" in said

        # Either pod responds, and both need the password.
        (pods[1].etc / "password").write_text("a-secret")
        link = [
            "--remote-bootstrap-server",
            "source-kafka:9092",
            "--username",
            "mirror",
            "--password-file",
            "/etc/password",
        ]
        link += ["--config", "cluster.link.prefix=far.,security.protocol=SASL_PLAINTEXT,sasl.mechanism=SCRAM-SHA-512"]
        pods[1].run("link", "create", "source", *link)
        topics.create(cluster.bootstrap_servers, topic_name, partitions=16)
        produce.write(cluster.bootstrap_servers, topic_name, produce.random_bytes(5_000, 50, partitions=16, seed=1))
        mirror = f"far.{topic_name}"
        pods[1].run("mirror", "create", mirror, "--link", "source", "--source-topic", topic_name)
        assert_becomes_equal(cluster, cluster, topic_name, mirror)

        # The leader stops as PID 1, and the other pod continues with all partitions.
        assert pods[0].stop() == 0, pods[0].log
        produce.write(cluster.bootstrap_servers, topic_name, produce.random_bytes(5_000, 50, partitions=16, seed=2))
        assert_becomes_equal(cluster, cluster, topic_name, mirror)
        assert pods[1].probe("livenessProbe") == pods[1].probe("readinessProbe") == 200
        assert pods[1].stop() == 0, pods[1].log
