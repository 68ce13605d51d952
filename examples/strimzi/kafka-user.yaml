# User of the engine at the local cluster "dr", with the permissions that all features need. The User Operator creates the
# Secret "clusterlink" with its certificate.
apiVersion: kafka.strimzi.io/v1 # v1beta2 before Strimzi 0.49
kind: KafkaUser
metadata:
  name: clusterlink
  labels:
    strimzi.io/cluster: dr
spec:
  authentication:
    type: tls # or scram-sha-512
  authorization:
    type: simple
    acls:
      # The engine's own topics, and the mirror topics.
      - resource:
          type: topic
          name: "*"
        operations: [Create, Read, Write, Delete, Alter, AlterConfigs, DescribeConfigs]
      # Its own group, and the groups whose offsets it synchronizes.
      - resource:
          type: group
          name: "*"
        operations: [Read]
      - resource:
          type: transactionalId
          name: "*"
        operations: [Write, Describe]
      # To fill gaps with transaction markers, to synchronize ACLs, and to compare the clusters before a switchover.
      - resource:
          type: cluster
        operations: [Alter, Describe, DescribeConfigs]
