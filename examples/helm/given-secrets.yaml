# Without operators: every certificate is in a Secret that you have created. The local cluster is a managed one with PLAIN over
# TLS, whose certificate is of a public CA.
localCluster:
  bootstrapServers: [broker-1.example.com:9092, broker-2.example.com:9092]
  tls:
    enabled: true
  authentication:
    type: plain
    secret: kafka-api-key
    username: ABCDEFGHIJKLMNOP

replicaCount: 2
peers:
  # tls.crt, tls.key and ca.crt. The certificate is for *.clusterlink-peers.NAMESPACE.svc, and its CA signs nothing else.
  secret: clusterlink-peers
stateKey:
  secret: clusterlink-state

api:
  secret: clusterlink-api
  # ca.crt: the CA of the callers.
  clientCaSecret: clusterlink-callers

# Everything else that `clusterlink.toml` can have. See docs/reference/settings.md.
settings:
  workers: 2
  api:
    certificates:
      - name: ci.example.com
        role: operator
  replication:
    max_bytes_per_second: 50000000
  events:
    retention_ms: 2592000000

# Two workers, each with a buffer of 256 MiB.
resources:
  requests:
    cpu: "1"
    memory: 1Gi
  limits:
    memory: 1536Mi
