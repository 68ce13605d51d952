apiVersion: v1
kind: Secret
metadata: {name: mirror-login}
stringData: {password: hunter2}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaMirrorMaker2
metadata: {name: with-clusters}
spec:
  replicas: 2
  connectCluster: west
  clusters:
    - alias: east
      bootstrapServers: east.example:9093
      tls:
        trustedCertificates: [{secretName: east-ca, certificate: ca.crt}]
      authentication:
        type: scram-sha-512
        username: mirror
        passwordSecret: {secretName: mirror-login, password: password}
    - alias: west
      bootstrapServers: west.example:9092
  mirrors:
    - sourceCluster: east
      targetCluster: west
      topicsPattern: "shop-.*|invoices"
      topicsExcludePattern: ".*-test"
      groupsPattern: "billing-.*"
      sourceConnector:
        config: {replication.factor: -1, sync.topic.acls.enabled: "false"}
      checkpointConnector:
        config: {sync.group.offsets.enabled: true}
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaMirrorMaker2
metadata: {name: with-target}
spec:
  target: {alias: west, bootstrapServers: "west.example:9092"}
  mirrors:
    - source:
        alias: north
        bootstrapServers: north.example:9093
        tls: {}
        authentication:
          type: tls
          certificateAndKey: {secretName: mirror-user, certificate: user.crt, key: user.key}
      sourceConnector:
        state: paused
        config: {replication.policy.separator: _, consumer.auto.offset.reset: latest}
    - source:
        alias: south
        bootstrapServers: south.example:9093
        tls: {}
        authentication:
          type: oauth
          clientId: mirror
          tokenEndpointUri: https://login.example/token
          clientSecret: {secretName: mirror-client, key: secret}
      topicsPattern: orders
      sourceConnector:
        config: {replication.policy.class: com.example.OwnPolicy}
