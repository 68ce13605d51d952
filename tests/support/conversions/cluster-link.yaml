apiVersion: platform.confluent.io/v1beta1
kind: ClusterLink
metadata: {name: from-oslo, namespace: bergen}
spec:
  destinationKafkaCluster:
    kafkaRestClassRef: {name: rest}
  sourceKafkaCluster:
    bootstrapEndpoint: oslo.example:9093
    clusterID: oslo-id
    authentication:
      type: plain
      jaasConfig: {secretRef: oslo-login}
    tls: {enabled: true, secretRef: oslo-tls}
  mirrorTopicOptions:
    prefix: oslo.
    autoCreateTopics:
      enabled: true
      topicFilters: [{name: shop-, patternType: PREFIXED, filterType: INCLUDE}]
  mirrorTopics:
    - {name: oslo.invoices, sourceTopicName: invoices, state: PAUSE, replicationFactor: 2}
    - name: oslo.parcels
      configs: {retention.ms: "1000", remote.storage.enable: "true"}
    - {name: oslo.former, sourceTopicName: former, state: PROMOTE}
  consumerGroupFilters: [{name: billing, patternType: LITERAL, filterType: INCLUDE}]
  configs: {consumer.offset.sync.enable: "true", consumer.offset.sync.ms: "10000"}
---
apiVersion: platform.confluent.io/v1beta1
kind: ClusterLink
metadata: {name: recovery-in-bergen, namespace: bergen}
spec:
  name: recovery
  sourceInitiatedLink: {linkMode: Bidirectional, connectionMode: Outbound}
  destinationKafkaCluster:
    kafkaRestClassRef: {name: rest}
  sourceKafkaCluster:
    bootstrapEndpoint: tromso.example:9093
    authentication: {type: mtls}
    tls: {enabled: true, secretRef: tromso-tls}
  mirrorTopics:
    - {name: orders, direction: toDestination}
    - {name: returns, direction: toSource}
  aclFilters:
    - resourceFilter: {resourceType: topic, name: orders, patternType: literal}
      accessFilter: {principal: "User:shop", operation: read, permissionType: allow}
