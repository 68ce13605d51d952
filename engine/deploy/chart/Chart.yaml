# Made by `make docs` from engine/deploy/kubernetes; do not edit.
apiVersion: v2
name: clusterlink
description: Engine that keeps mirror topics on Apache Kafka byte-identical and offset-exact
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.25.0-0"
keywords: [kafka, mirror, replication, disaster-recovery, strimzi]
