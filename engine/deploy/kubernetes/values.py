"""Values of the Helm chart: one model for each section, one docstring for each value.

`generate.py` makes `values.yaml`, the schema and the page of the reference from these models.
"""

from typing import Any, Literal

from pydantic import ConfigDict, Field
from pydantic.alias_generators import to_camel

from clusterlink_engine.security.section import Section
from clusterlink_engine.settings import Token

Object = dict[str, Any]
"""Object of the Kubernetes API, which the chart copies as it is."""


class Values(Section):
    """Section of the values. The names are in camel case, as Helm has them."""

    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)


class Image(Values):
    """Image of the engine."""

    repository: str = "clusterlink"
    """Registry and name of the image."""

    tag: str = ""
    """Tag of the image. Default: the version of the chart."""

    digest: str = ""
    """Digest of the image, such as `sha256:...`. It replaces the tag."""

    pull_policy: Literal["Always", "IfNotPresent", "Never"] = "IfNotPresent"
    """When the image is pulled."""

    pull_secrets: tuple[str, ...] = ()
    """Names of Secrets with credentials for the registry."""


class LocalTls(Values):
    """TLS for the connections to the local cluster."""

    enabled: bool = False
    """Whether to use TLS. It is always used if `caSecret` is set, or with a client certificate."""

    ca_secret: str = ""
    """Secret with the certificates of the trusted CAs: every key that ends with `.crt` or
    `.pem`. With Strimzi this is `CLUSTER-cluster-ca-cert`. Default: the CAs in the image."""


class SecretKeys(Values):
    """Keys of the Secret. The defaults are those of a KafkaUser; cert-manager has `tls.crt` and `tls.key`."""

    password: str = "password"  # noqa: S105 - the name of a key
    """Password, for SCRAM and PLAIN."""

    certificate: str = "user.crt"
    """Client certificate, for the type `tls`."""

    private_key: str = "user.key"
    """Private key of the certificate, unencrypted."""


class Authentication(Values):
    """Credentials for the local cluster. The engine reads them again when the Secret changes."""

    type: Literal["", "tls", "scram-sha-512", "scram-sha-256", "plain"] = ""
    """How the engine authenticates. For other mechanisms, such as OAUTHBEARER and AWS_MSK_IAM, use
    `settings.local_cluster.sasl`."""

    secret: str = ""
    """Secret with the credentials. With Strimzi it has the name of the KafkaUser."""

    username: str = ""
    """User name for SCRAM and PLAIN. Default: the name of the Secret, as with Strimzi."""

    keys: SecretKeys = SecretKeys()


class LocalCluster(Values):
    """Local (destination) cluster, which has the mirror topics."""

    bootstrap_servers: str | tuple[str, ...] = ""
    """Required. Addresses `host:port` of some brokers. With Strimzi: `CLUSTER-kafka-bootstrap:9093`."""

    tls: LocalTls = LocalTls()
    authentication: Authentication = Authentication()


class StateKey(Values):
    """Key that encrypts the secrets of links. Without it, the engine refuses links that have secrets.

    Keep a copy of the key, because the engine cannot read its state without it.
    """

    secret: str = ""
    """Secret with the key. Create it with
    `kubectl create secret generic clusterlink-state --from-file=state.key=<(openssl rand -base64 32)`."""

    key: str = "state.key"
    """Key of the Secret."""


class PeersCertManager(Values):
    """Certificates from cert-manager, signed by a CA that only this release uses."""

    enabled: bool = False
    """Whether cert-manager issues the certificates. It has to be installed in the cluster."""


class Peers(Values):
    """TLS between the pods, which share the work. Required for more than one replica."""

    cert_manager: PeersCertManager = PeersCertManager()

    secret: str = ""
    """Secret with `tls.crt`, `tls.key` and `ca.crt`, instead of cert-manager. The certificate must be
    valid for `*.RELEASE-peers.NAMESPACE.svc`, as a server and as a client. Every client with a
    certificate of this CA can read the secrets of links, so it must sign nothing else."""


class ApiCertManager(Values):
    """Certificate from cert-manager."""

    issuer: str = ""
    """Name of the issuer. The chart requests a certificate if it is set."""

    kind: Literal["Issuer", "ClusterIssuer"] = "Issuer"
    """Kind of the issuer."""

    dns_names: tuple[str, ...] = ()
    """Names for which the certificate is valid. Default: the names of the Service, and localhost."""


class Api(Values):
    """API, web console and metrics for other pods and machines.

    Without a certificate, the API is open only inside of the pod: use `kubectl exec` or `kubectl
    port-forward`.
    """

    cert_manager: ApiCertManager = ApiCertManager()

    secret: str = ""
    """Secret with `tls.crt` and `tls.key`, instead of cert-manager. The ServiceMonitor needs `ca.crt`, too."""

    client_ca_secret: str = ""
    """Secret with `ca.crt`: CAs that sign client certificates. If it is set, every client of
    port 7171 must present one. `settings.api.certificates` names those that need no token. The console
    and the API as JSON, at port 7172, need only a token."""

    tokens: tuple[Token, ...] = ()
    """Callers. `clusterlink token new NAME --role ROLE` prints a token and the entry for this list."""

    connectors: bool = False
    """Whether `clusterlink connect` can reach the pods, at port 7174 of `connectorService`. INBOUND links need that."""


class Service(Values):
    """Service for the API and the console. It exists if the API has a certificate."""

    type: Literal["ClusterIP", "NodePort", "LoadBalancer"] = "ClusterIP"
    """Type of the Service."""

    annotations: dict[str, str] = Field(default_factory=dict)
    """Annotations, for example for a load balancer."""


class ConnectorService(Values):
    """Service `RELEASE-connectors`, for `clusterlink connect` alone. It exists with `api.connectors`."""

    type: Literal["", "ClusterIP", "NodePort", "LoadBalancer"] = ""
    """Type of the Service. Without one it is a ClusterIP."""

    annotations: dict[str, str] = Field(default_factory=dict)
    """Annotations, for example for a load balancer."""


class ServiceMonitor(Values):
    """ServiceMonitor for the Prometheus Operator. Gateways get a second one."""

    enabled: bool = False
    """Whether to create it."""

    labels: dict[str, str] = Field(default_factory=dict)
    """Labels by which Prometheus selects it, often `release: kube-prometheus-stack`."""

    interval: str = "15s"
    """Time between two scrapes."""

    endpoint: Object = Field(default_factory=dict)
    """Further fields of the engine's endpoint, such as `authorization`. Set `tlsConfig` if the Secret of the API has
    no `ca.crt`, as with a public CA."""


class PrometheusRule(Values):
    """Alert rules for the Prometheus Operator."""

    enabled: bool = False
    """Whether to create them."""

    labels: dict[str, str] = Field(default_factory=dict)
    """Labels by which Prometheus selects them."""


class GrafanaDashboard(Values):
    """ConfigMap with the dashboard, for the sidecar of Grafana's chart."""

    enabled: bool = False
    """Whether to create it."""

    labels: dict[str, str] = Field(default={"grafana_dashboard": "1"})
    """Labels by which the sidecar selects it."""

    annotations: dict[str, str] = Field(default_factory=dict)
    """Annotations, for example for the folder."""


class Monitoring(Values):
    """Metrics, alerts and dashboard."""

    service_monitor: ServiceMonitor = ServiceMonitor()
    prometheus_rule: PrometheusRule = PrometheusRule()
    grafana_dashboard: GrafanaDashboard = GrafanaDashboard()


class NetworkPolicy(Values):
    """NetworkPolicy. Only pods of this release can connect to the port for peers."""

    enabled: bool = True
    """Whether to create it."""

    allow_from: tuple[Object, ...] = Field(default=(), alias="from")
    """Clients of the API, the console and the metrics, as in `ingress.from`. Default: all."""


class DisruptionBudget(Values):
    """PodDisruptionBudget. It lets nodes be drained one after the other."""

    enabled: bool = True
    """Whether to create it."""

    max_unavailable: int | str = 1
    """Number or percentage of pods that may be missing."""


class ServiceAccount(Values):
    """ServiceAccount of the pods. The engine does not use the Kubernetes API."""

    name: str = ""
    """Name of an existing ServiceAccount. By default the chart creates one."""

    annotations: dict[str, str] = Field(default_factory=dict)
    """Annotations, for example for an IAM role."""


class GatewayEngine(Values):
    """Connection of the gateways to the API of the engine."""

    token_secret: str = ""
    """Secret whose key `token` is a token with the role `gateway`. Its hash must be in `api.tokens`.
    Required, unless `settings.api.certificates` gives that role to the client certificate."""

    address: str = ""
    """Address `host:port` of the API. Default: the Service, as `RELEASE.NAMESPACE.svc:7171`. The
    certificate of the API must be valid for the host. Put commas between several addresses."""

    ca_secret: str = ""
    """Secret whose key `ca.crt` is the CA of the API. Default: the Secret of the API, of which the
    gateways get only this key."""

    public_ca: bool = False
    """Whether to trust the CAs in the image instead."""

    certificate_secret: str = ""
    """Secret with `tls.crt` and `tls.key`: a client certificate. Required if `api.clientCaSecret` is set."""


class GatewayTls(Values):
    """TLS between clients and the gateways."""

    secret: str = ""
    """Secret with `tls.crt` and `tls.key`, for the advertised host. Default: no TLS. A gateway loads it
    again after a renewal."""


class UpstreamTls(Values):
    """TLS for the connections to the brokers."""

    enabled: bool = False
    """Whether to use TLS. It is always used if `caSecret` is set."""

    ca_secret: str = ""
    """Secret with the certificates of the trusted CAs: every key that ends with `.crt` or `.pem`.
    The whole Secret is mounted, so it should have no private key. Default: the CAs in the image."""


class RemoteUpstream(Values):
    """Listener of the remote cluster that clients use through the gateways. Clients log in there by themselves."""

    bootstrap_servers: str | tuple[str, ...] = ""
    """Addresses `host:port` of some brokers. Default: those that the engine uses."""

    tls: UpstreamTls = UpstreamTls()


class LocalUpstream(RemoteUpstream):
    """Listener of the local cluster that clients use through the gateways. Default: the engine's, with its TLS."""


class GatewayService(Values):
    """Service for the clients. Its host and `port` are the advertised address of the route."""

    type: Literal["ClusterIP", "NodePort", "LoadBalancer"] = "ClusterIP"
    """Type of the Service. With NodePort, the ports of the nodes are those of the Service."""

    port: int = Field(default=9192, ge=1, le=65535)
    """Bootstrap port."""

    broker_ports: int = Field(default=16, ge=1, le=1000)
    """Number of ports after the bootstrap port. Each broker id that either cluster has ever had needs
    one. A change restarts no pod."""

    annotations: dict[str, str] = Field(default_factory=dict)
    """Annotations, for example for a load balancer."""

    external_traffic_policy: Literal["", "Cluster", "Local"] = ""
    """Policy for NodePort and LoadBalancer. With `Local`, `clusterlink route clients` and
    `networkPolicy.from` see the addresses of the clients instead of those of nodes."""

    load_balancer_source_ranges: tuple[str, ...] = ()
    """Networks from which a LoadBalancer accepts clients. Default: all."""


class GatewayImage(Values):
    """Version of the gateways. Set it to upgrade the engine without restarting them. Default: that of `image`."""

    tag: str = ""
    """Tag of the image."""

    digest: str = ""
    """Digest of the image. It replaces the tag."""


class GatewayNetworkPolicy(Values):
    """NetworkPolicy. It opens the ports of the Service, and the metrics for `networkPolicy.from` of the engine."""

    enabled: bool = True
    """Whether to create it."""

    allow_from: tuple[Object, ...] = Field(default=(), alias="from")
    """Clients, as in `ingress.from`. Default: all."""


class Gateway(Values):
    """Values of each entry of `gateways`, unless the entry sets them."""

    route: str = ""
    """Name of the route. Default: the key of the entry."""

    replica_count: int = Field(default=2, ge=0)
    """Number of pods. Each one can serve any client, and uses at most one core for each of `settings.workers`."""

    http: Literal["auto", "enabled", "disabled"] = "auto"
    """Whether the pods serve metrics and health checks on port 7172. Without them, the probes only connect to the
    bootstrap port. `auto` means `enabled`."""

    engine: GatewayEngine = GatewayEngine()
    service: GatewayService = GatewayService()
    tls: GatewayTls = GatewayTls()
    remote_cluster: RemoteUpstream = RemoteUpstream()
    local_cluster: LocalUpstream = LocalUpstream()

    settings: Object = Field(default_factory=dict)
    """Further settings, with the names of `gateway.toml`, for example `limits: {max_connections: 10000}`.
    They override those that the chart makes."""

    image: GatewayImage = GatewayImage()

    resources: Object = Field(default={"requests": {"cpu": "500m", "memory": "256Mi"}, "limits": {"memory": "1Gi"}})
    """Resources of each pod. Raise the memory together with `settings.limits` and `settings.workers`."""

    network_policy: GatewayNetworkPolicy = GatewayNetworkPolicy()
    pod_disruption_budget: DisruptionBudget = DisruptionBudget()

    service_account_name: str = ""
    """Name of an existing ServiceAccount. By default the chart creates one, so that gateways do not get
    an IAM role of the engine."""

    pod_labels: dict[str, str] = Field(default_factory=dict)
    """Further labels of the pods."""

    pod_annotations: dict[str, str] = Field(default_factory=dict)
    """Further annotations of the pods."""

    priority_class_name: str = ""
    """Priority class of the pods."""

    node_selector: dict[str, str] = Field(default_factory=dict)
    """Labels of the nodes that may run the pods."""

    tolerations: tuple[Object, ...] = ()
    """Tolerations of the pods."""

    affinity: Object = Field(default_factory=dict)
    """Affinity of the pods. Default: an anti-affinity that prefers different nodes."""

    topology_spread_constraints: tuple[Object, ...] = ()
    """How pods are spread. Default: over zones and nodes, as far as possible."""


class Chart(Values):
    """All values of the chart."""

    replica_count: int = Field(default=1, ge=0)
    """Number of pods. They share the work, and take over if one fails. More than one requires `peers`."""

    local_cluster: LocalCluster = LocalCluster()
    state_key: StateKey = StateKey()
    peers: Peers = Peers()
    api: Api = Api()
    service: Service = Service()
    connector_service: ConnectorService = ConnectorService()
    monitoring: Monitoring = Monitoring()

    settings: Object = Field(default_factory=dict)
    """Further settings of the engine, with the names of `clusterlink.toml`, for example
    `replication: {max_bytes_per_second: 50000000}`. They override those that the chart makes. They are
    stored in a Secret."""

    gateways: dict[str, Gateway] = Field(default_factory=dict)
    """Gateways by route, for example `apps: {engine: {tokenSecret: clusterlink-gateway-token}}`. An entry
    can have all values of `gatewayDefaults`. Gateways need an API with a certificate."""

    gateway_defaults: Gateway = Gateway()

    image: Image = Image()

    resources: Object = Field(default={"requests": {"cpu": "500m", "memory": "512Mi"}, "limits": {"memory": "1Gi"}})
    """Resources of each pod. Raise the memory together with `settings.replication.buffer_bytes` and
    `settings.workers`."""

    listen_address: str = Field(default="0.0.0.0", pattern=r"^(0\.0\.0\.0|\[::\])$")  # noqa: S104
    """Address on which the pods listen. Set `[::]` if the pods have no IPv4 address."""

    network_policy: NetworkPolicy = NetworkPolicy()
    pod_disruption_budget: DisruptionBudget = DisruptionBudget()
    service_account: ServiceAccount = ServiceAccount()

    common_labels: dict[str, str] = Field(default_factory=dict)
    """Further labels of all resources and pods, for example for a policy that requires an owner."""

    pod_labels: dict[str, str] = Field(default_factory=dict)
    """Further labels of the pods."""

    pod_annotations: dict[str, str] = Field(default_factory=dict)
    """Further annotations of the pods."""

    priority_class_name: str = ""
    """Priority class of the pods."""

    node_selector: dict[str, str] = Field(default_factory=dict)
    """Labels of the nodes that may run the pods."""

    tolerations: tuple[Object, ...] = ()
    """Tolerations of the pods."""

    affinity: Object = Field(default_factory=dict)
    """Affinity of the pods."""

    topology_spread_constraints: tuple[Object, ...] = ()
    """How pods are spread. Default: over zones and nodes, as far as possible."""

    name_override: str = ""
    """Name of the chart in names and labels. Default: clusterlink."""

    fullname_override: str = ""
    """Name of all resources. Default: the name of the release."""

    extra_env: tuple[Object, ...] = ()
    """Further environment variables of the engine."""

    extra_volumes: tuple[Object, ...] = ()
    """Further volumes of the pods, for example a Secret with a token for OAUTHBEARER."""

    extra_volume_mounts: tuple[Object, ...] = ()
    """Where the engine finds the further volumes."""
