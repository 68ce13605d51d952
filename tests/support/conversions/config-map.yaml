apiVersion: v1
kind: ConfigMap
metadata: {name: mirror-maker}
data:
  client.properties: |
    bootstrap.servers=lyon.example:9092
  mm2.properties: |
    clusters = paris, lyon
    paris.bootstrap.servers = $(PARIS)
    lyon.bootstrap.servers = $(LYON)
    paris->lyon.enabled = true
    topics = ${env:STAGE}-orders, ${env:MORE_TOPICS}
    groups = ${env:STAGE}-.*
    sync.group.offsets.enabled = ${env:SYNC}
    sync.group.offsets.interval.seconds = {{ interval }}
    replication.factor = ${REPLICAS}
  start.sh: |
    echo "paris->lyon.enabled = true" >> C:\users
---
apiVersion: v1
kind: ConfigMap
metadata: {name: link}
data:
  acls.json: |
    {"aclFilters": [{"resourceFilter": {"resourceType": "topic"}, "accessFilter": {"principal": "User:<name>"}}]}
  nice.properties: |
    bootstrap.servers=nice.example:9092
    link.mode=${MODE}
    mirror.start.offset.spec=${START}
    topic.config.sync.include=${SETTINGS}
    acl.sync.enable=${ACLS}
    acl.sync.ms=${INTERVAL}
