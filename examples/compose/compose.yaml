# Try clusterlink on your machine: two Kafka clusters, the engine with its web console, Prometheus and Grafana. It needs
# Docker Compose 2, and 3 GB of memory. For production see docs/operations/deploy.md.
#
# 1. Start everything. The first time, this builds the image of the engine and takes some minutes.
#
#      cd examples/compose
#      docker compose up --detach --wait
#
# 2. Open the web console at http://localhost:7172. There are no links yet. Create one that mirrors all topics of the source:
#
#      docker compose exec engine clusterlink link create shop --remote-bootstrap-server source:9092 --include-topics '*'
#
#    The console now shows the link and its mirror topic "orders". The dashboard at http://localhost:3000 has the details.
#
# 3. Read both topics. Every record has the same offset:
#
#      docker compose exec source /opt/kafka/bin/kafka-console-consumer.sh --bootstrap-server source:9092 \
#        --topic orders --from-beginning --max-messages 5 --property print.offset=true
#      docker compose exec source /opt/kafka/bin/kafka-console-consumer.sh --bootstrap-server destination:9092 \
#        --topic orders --from-beginning --max-messages 5 --property print.offset=true
#
# 4. Let the source fail. Within half a minute the console says since when it is silent, and which records are at risk:
#
#      docker compose pause source
#
# 5. Fail over. "orders" becomes a normal topic, to which applications can write:
#
#      docker compose exec engine clusterlink mirror failover orders --link shop --yes
#
# 6. Remove everything:
#
#      docker compose unpause source
#      docker compose down --volumes
#
# Terraform can use the engine, too: its API is at 127.0.0.1:7171, which is the default of the provider.

name: clusterlink

# What both clusters have in common: one node, which is broker and controller.
x-kafka: &kafka
  image: apache/kafka:4.1.2
  healthcheck:
    test: ["CMD", "bash", "-c", "</dev/tcp/localhost/9092"]
    interval: 2s
    retries: 60

x-kafka-settings: &kafka-settings
  KAFKA_NODE_ID: 1
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
  KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
  KAFKA_HEAP_OPTS: -Xmx512m

services:
  # The cluster whose topics are mirrored.
  source:
    <<: *kafka
    environment:
      <<: *kafka-settings
      CLUSTER_ID: c291cmNlLWNsdXN0ZXItMQ
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://source:9092

  # An application that writes an order every second.
  orders:
    image: apache/kafka:4.1.2
    depends_on:
      source:
        condition: service_healthy
    command:
      - bash
      - -c
      - |
        cd /opt/kafka/bin
        ./kafka-topics.sh --bootstrap-server source:9092 --create --if-not-exists --topic orders --partitions 1
        while sleep 1; do echo "ordered at $$(date)"; done |
          ./kafka-console-producer.sh --bootstrap-server source:9092 --topic orders

  # The cluster that gets the mirror topics. The engine belongs to it.
  destination:
    <<: *kafka
    environment:
      <<: *kafka-settings
      CLUSTER_ID: ZGVzdGluYXRpb24tY2x1cw
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://destination:9092

  # The engine needs one setting. All others have defaults: docs/reference/settings.md.
  engine:
    image: clusterlink
    build:
      context: ../..
      dockerfile: engine/deploy/Containerfile
    command: ["serve"]
    environment:
      CLUSTERLINK_LOCAL_CLUSTER__BOOTSTRAP_SERVERS: destination:9092
    depends_on:
      destination:
        condition: service_healthy
    network_mode: service:gateway
    healthcheck:
      # `clusterlink health` succeeds a moment before the engine accepts commands.
      test: ["CMD", "clusterlink", "link", "list"]
      interval: 5s
      timeout: 10s
      retries: 24
    restart: on-failure
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: [no-new-privileges]

  # Without TLS and tokens, the engine serves its API and console only to its own machine. Here that is the network of this
  # container, which the engine and Prometheus share. It forwards the ports to your machine, and only to it.
  gateway:
    image: nginx:1.29-alpine
    hostname: engine
    volumes:
      - ./gateway.conf:/etc/nginx/nginx.conf:ro
    ports:
      - 127.0.0.1:7171:8171 # API
      - 127.0.0.1:7172:8172 # web console
      - 127.0.0.1:9090:9090 # Prometheus

  # Metrics and alerts, at http://localhost:9090/alerts.
  prometheus:
    image: prom/prometheus:v3.7.3
    network_mode: service:gateway
    volumes:
      - ./prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ../../engine/deploy/chart/files/alerts.yaml:/etc/prometheus/alerts.yaml:ro

  # The dashboard, at http://localhost:3000. You need no password.
  grafana:
    image: grafana/grafana:12.3.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Admin
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /dashboards/clusterlink.json
    volumes:
      - ./grafana/datasource.yaml:/etc/grafana/provisioning/datasources/clusterlink.yaml:ro
      - ./grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/clusterlink.yaml:ro
      - ../../engine/deploy/chart/files/dashboard.json:/dashboards/clusterlink.json:ro
    ports:
      - 127.0.0.1:3000:3000
