# Made by `make docs` from engine/deploy/kubernetes; do not edit.

# Number of pods. They share the work, and take over if one fails. More than one requires `peers`.
replicaCount: 1

# Local (destination) cluster, which has the mirror topics.
localCluster:
  # Required. Addresses `host:port` of some brokers. With Strimzi: `CLUSTER-kafka-bootstrap:9093`.
  bootstrapServers: ""
  # TLS for the connections to the local cluster.
  tls:
    # Whether to use TLS. It is always used if `caSecret` is set, or with a client certificate.
    enabled: false
    # Secret with the certificates of the trusted CAs: every key that ends with `.crt` or `.pem`.
    # With Strimzi this is `CLUSTER-cluster-ca-cert`. Default: the CAs in the image.
    caSecret: ""
  # Credentials for the local cluster. The engine reads them again when the Secret changes.
  authentication:
    # How the engine authenticates. For other mechanisms, such as OAUTHBEARER and AWS_MSK_IAM, use
    # `settings.local_cluster.sasl`.
    type: ""
    # Secret with the credentials. With Strimzi it has the name of the KafkaUser.
    secret: ""
    # User name for SCRAM and PLAIN. Default: the name of the Secret, as with Strimzi.
    username: ""
    # Keys of the Secret. The defaults are those of a KafkaUser; cert-manager has `tls.crt` and
    # `tls.key`.
    keys:
      # Password, for SCRAM and PLAIN.
      password: password
      # Client certificate, for the type `tls`.
      certificate: user.crt
      # Private key of the certificate, unencrypted.
      privateKey: user.key

# Key that encrypts the secrets of links. Without it, the engine refuses links that have secrets.
#
# Keep a copy of the key, because the engine cannot read its state without it.
stateKey:
  # Secret with the key. Create it with
  # `kubectl create secret generic clusterlink-state --from-file=state.key=<(openssl rand -base64 32)`.
  secret: ""
  # Key of the Secret.
  key: state.key

# TLS between the pods, which share the work. Required for more than one replica.
peers:
  # Certificates from cert-manager, signed by a CA that only this release uses.
  certManager:
    # Whether cert-manager issues the certificates. It has to be installed in the cluster.
    enabled: false
  # Secret with `tls.crt`, `tls.key` and `ca.crt`, instead of cert-manager. The certificate must be
  # valid for `*.RELEASE-peers.NAMESPACE.svc`, as a server and as a client. Every client with a
  # certificate of this CA can read the secrets of links, so it must sign nothing else.
  secret: ""

# API, web console and metrics for other pods and machines.
#
# Without a certificate, the API is open only inside of the pod: use `kubectl exec` or
# `kubectl port-forward`.
api:
  # Certificate from cert-manager.
  certManager:
    # Name of the issuer. The chart requests a certificate if it is set.
    issuer: ""
    # Kind of the issuer.
    kind: Issuer
    # Names for which the certificate is valid. Default: the names of the Service, and localhost.
    dnsNames: []
  # Secret with `tls.crt` and `tls.key`, instead of cert-manager. The ServiceMonitor needs `ca.crt`,
  # too.
  secret: ""
  # Secret with `ca.crt`: CAs that sign client certificates. If it is set, every client of port 7171
  # must present one. `settings.api.certificates` names those that need no token. The console and
  # the API as JSON, at port 7172, need only a token.
  clientCaSecret: ""
  # Callers. `clusterlink token new NAME --role ROLE` prints a token and the entry for this list.
  tokens: []
  # Whether `clusterlink connect` can reach the pods, at port 7174 of `connectorService`. INBOUND
  # links need that.
  connectors: false

# Service for the API and the console. It exists if the API has a certificate.
service:
  # Type of the Service.
  type: ClusterIP
  # Annotations, for example for a load balancer.
  annotations: {}

# Service `RELEASE-connectors`, for `clusterlink connect` alone. It exists with `api.connectors`.
connectorService:
  # Type of the Service. Without one it is a ClusterIP.
  type: ""
  # Annotations, for example for a load balancer.
  annotations: {}

# Metrics, alerts and dashboard.
monitoring:
  # ServiceMonitor for the Prometheus Operator. Gateways get a second one.
  serviceMonitor:
    # Whether to create it.
    enabled: false
    # Labels by which Prometheus selects it, often `release: kube-prometheus-stack`.
    labels: {}
    # Time between two scrapes.
    interval: 15s
    # Further fields of the engine's endpoint, such as `authorization`. Set `tlsConfig` if the
    # Secret of the API has no `ca.crt`, as with a public CA.
    endpoint: {}
  # Alert rules for the Prometheus Operator.
  prometheusRule:
    # Whether to create them.
    enabled: false
    # Labels by which Prometheus selects them.
    labels: {}
  # ConfigMap with the dashboard, for the sidecar of Grafana's chart.
  grafanaDashboard:
    # Whether to create it.
    enabled: false
    # Labels by which the sidecar selects it.
    labels:
      grafana_dashboard: '1'
    # Annotations, for example for the folder.
    annotations: {}

# Further settings of the engine, with the names of `clusterlink.toml`, for example
# `replication: {max_bytes_per_second: 50000000}`. They override those that the chart makes. They
# are stored in a Secret.
settings: {}

# Gateways by route, for example `apps: {engine: {tokenSecret: clusterlink-gateway-token}}`. An
# entry can have all values of `gatewayDefaults`. Gateways need an API with a certificate.
gateways: {}

# Values of each entry of `gateways`, unless the entry sets them.
gatewayDefaults:
  # Name of the route. Default: the key of the entry.
  route: ""
  # Number of pods. Each one can serve any client, and uses at most one core for each of
  # `settings.workers`.
  replicaCount: 2
  # Whether the pods serve metrics and health checks on port 7172. Without them, the probes only
  # connect to the bootstrap port. `auto` means `enabled`.
  http: auto
  # Connection of the gateways to the API of the engine.
  engine:
    # Secret whose key `token` is a token with the role `gateway`. Its hash must be in `api.tokens`.
    # Required, unless `settings.api.certificates` gives that role to the client certificate.
    tokenSecret: ""
    # Address `host:port` of the API. Default: the Service, as `RELEASE.NAMESPACE.svc:7171`. The
    # certificate of the API must be valid for the host. Put commas between several addresses.
    address: ""
    # Secret whose key `ca.crt` is the CA of the API. Default: the Secret of the API, of which the
    # gateways get only this key.
    caSecret: ""
    # Whether to trust the CAs in the image instead.
    publicCa: false
    # Secret with `tls.crt` and `tls.key`: a client certificate. Required if `api.clientCaSecret` is
    # set.
    certificateSecret: ""
  # Service for the clients. Its host and `port` are the advertised address of the route.
  service:
    # Type of the Service. With NodePort, the ports of the nodes are those of the Service.
    type: ClusterIP
    # Bootstrap port.
    port: 9192
    # Number of ports after the bootstrap port. Each broker id that either cluster has ever had
    # needs one. A change restarts no pod.
    brokerPorts: 16
    # Annotations, for example for a load balancer.
    annotations: {}
    # Policy for NodePort and LoadBalancer. With `Local`, `clusterlink route clients` and
    # `networkPolicy.from` see the addresses of the clients instead of those of nodes.
    externalTrafficPolicy: ""
    # Networks from which a LoadBalancer accepts clients. Default: all.
    loadBalancerSourceRanges: []
  # TLS between clients and the gateways.
  tls:
    # Secret with `tls.crt` and `tls.key`, for the advertised host. Default: no TLS. A gateway loads
    # it again after a renewal.
    secret: ""
  # Listener of the remote cluster that clients use through the gateways. Clients log in there by
  # themselves.
  remoteCluster:
    # Addresses `host:port` of some brokers. Default: those that the engine uses.
    bootstrapServers: ""
    # TLS for the connections to the brokers.
    tls:
      # Whether to use TLS. It is always used if `caSecret` is set.
      enabled: false
      # Secret with the certificates of the trusted CAs: every key that ends with `.crt` or `.pem`.
      # The whole Secret is mounted, so it should have no private key. Default: the CAs in the
      # image.
      caSecret: ""
  # Listener of the local cluster that clients use through the gateways. Default: the engine's, with
  # its TLS.
  localCluster:
    # Addresses `host:port` of some brokers. Default: those that the engine uses.
    bootstrapServers: ""
    # TLS for the connections to the brokers.
    tls:
      # Whether to use TLS. It is always used if `caSecret` is set.
      enabled: false
      # Secret with the certificates of the trusted CAs: every key that ends with `.crt` or `.pem`.
      # The whole Secret is mounted, so it should have no private key. Default: the CAs in the
      # image.
      caSecret: ""
  # Further settings, with the names of `gateway.toml`, for example
  # `limits: {max_connections: 10000}`. They override those that the chart makes.
  settings: {}
  # Version of the gateways. Set it to upgrade the engine without restarting them. Default: that of
  # `image`.
  image:
    # Tag of the image.
    tag: ""
    # Digest of the image. It replaces the tag.
    digest: ""
  # Resources of each pod. Raise the memory together with `settings.limits` and `settings.workers`.
  resources:
    requests:
      cpu: 500m
      memory: 256Mi
    limits:
      memory: 1Gi
  # NetworkPolicy. It opens the ports of the Service, and the metrics for `networkPolicy.from` of
  # the engine.
  networkPolicy:
    # Whether to create it.
    enabled: true
    # Clients, as in `ingress.from`. Default: all.
    from: []
  # PodDisruptionBudget. It lets nodes be drained one after the other.
  podDisruptionBudget:
    # Whether to create it.
    enabled: true
    # Number or percentage of pods that may be missing.
    maxUnavailable: 1
  # Name of an existing ServiceAccount. By default the chart creates one, so that gateways do not
  # get an IAM role of the engine.
  serviceAccountName: ""
  # Further labels of the pods.
  podLabels: {}
  # Further annotations of the pods.
  podAnnotations: {}
  # Priority class of the pods.
  priorityClassName: ""
  # Labels of the nodes that may run the pods.
  nodeSelector: {}
  # Tolerations of the pods.
  tolerations: []
  # Affinity of the pods. Default: an anti-affinity that prefers different nodes.
  affinity: {}
  # How pods are spread. Default: over zones and nodes, as far as possible.
  topologySpreadConstraints: []

# Image of the engine.
image:
  # Registry and name of the image.
  repository: clusterlink
  # Tag of the image. Default: the version of the chart.
  tag: ""
  # Digest of the image, such as `sha256:...`. It replaces the tag.
  digest: ""
  # When the image is pulled.
  pullPolicy: IfNotPresent
  # Names of Secrets with credentials for the registry.
  pullSecrets: []

# Resources of each pod. Raise the memory together with `settings.replication.buffer_bytes` and
# `settings.workers`.
resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    memory: 1Gi

# Address on which the pods listen. Set `[::]` if the pods have no IPv4 address.
listenAddress: 0.0.0.0

# NetworkPolicy. Only pods of this release can connect to the port for peers.
networkPolicy:
  # Whether to create it.
  enabled: true
  # Clients of the API, the console and the metrics, as in `ingress.from`. Default: all.
  from: []

# PodDisruptionBudget. It lets nodes be drained one after the other.
podDisruptionBudget:
  # Whether to create it.
  enabled: true
  # Number or percentage of pods that may be missing.
  maxUnavailable: 1

# ServiceAccount of the pods. The engine does not use the Kubernetes API.
serviceAccount:
  # Name of an existing ServiceAccount. By default the chart creates one.
  name: ""
  # Annotations, for example for an IAM role.
  annotations: {}

# Further labels of all resources and pods, for example for a policy that requires an owner.
commonLabels: {}

# Further labels of the pods.
podLabels: {}

# Further annotations of the pods.
podAnnotations: {}

# Priority class of the pods.
priorityClassName: ""

# Labels of the nodes that may run the pods.
nodeSelector: {}

# Tolerations of the pods.
tolerations: []

# Affinity of the pods.
affinity: {}

# How pods are spread. Default: over zones and nodes, as far as possible.
topologySpreadConstraints: []

# Name of the chart in names and labels. Default: clusterlink.
nameOverride: ""

# Name of all resources. Default: the name of the release.
fullnameOverride: ""

# Further environment variables of the engine.
extraEnv: []

# Further volumes of the pods, for example a Secret with a token for OAUTHBEARER.
extraVolumes: []

# Where the engine finds the further volumes.
extraVolumeMounts: []
