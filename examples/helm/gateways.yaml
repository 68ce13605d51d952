# Two gateways for the route "apps", with TLS to the clients and to both clusters. Applications in the namespace "shop"
# use them. For a release in the namespace "kafka", create the route with:
#
#   clusterlink route create apps --link from-old --advertise clusterlink-gateway-apps.kafka.svc:9192
localCluster:
  bootstrapServers: dr-kafka-bootstrap:9093
  tls:
    caSecret: dr-cluster-ca-cert
  authentication:
    type: scram-sha-512
    secret: clusterlink

# Gateways can hold writes until an engine responds, so a second pod stands by.
replicaCount: 2
peers:
  certManager:
    enabled: true
stateKey:
  secret: clusterlink-state

api:
  certManager:
    issuer: company-ca
    kind: ClusterIssuer
  # Replace these entries: `clusterlink token new NAME --role ROLE` prints a token and its hash. No token has these hashes.
  tokens:
    - name: terraform
      role: admin
      sha256: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
    - name: gateways
      role: gateway
      sha256: bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb

gateways:
  apps:
    engine:
      # kubectl create secret generic clusterlink-gateway-token --from-file=token=gateway.token
      tokenSecret: clusterlink-gateway-token
    # tls.crt and tls.key, for the advertised host.
    tls:
      secret: apps-gateway-tls
    # For the local cluster, the gateways use the listener and the CA of the engine.
    remoteCluster:
      tls:
        caSecret: old-cluster-ca-cert
    networkPolicy:
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: shop
