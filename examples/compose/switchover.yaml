# Move a running producer to the other cluster and back. This file adds a gateway of clusterlink to compose.yaml. See
# docs/how-to/migrate-without-downtime.md.
#
# 1. Start everything but the gateway, which needs its route. The producer waits for the gateway.
#
#      cd examples/compose
#      export COMPOSE_FILE=compose.yaml:switchover.yaml
#      docker compose up --detach --wait engine orders gateway prometheus grafana
#
# 2. Mirror the topic "orders", create a route, and start its gateway:
#
#      docker compose exec engine clusterlink link create shop --remote-bootstrap-server source:9092 --mode BIDIRECTIONAL
#      docker compose exec engine clusterlink mirror create orders --link shop
#      docker compose exec engine clusterlink route create apps --link shop --advertise gateway:9192
#      docker compose up --detach apps
#
# 3. After some seconds, the producer is a client of the route:
#
#      docker compose exec engine clusterlink route clients apps
#
# 4. Move it to the destination cluster, and back. Follow it in the web console at http://localhost:7172, and in
#    the last rows of the dashboard at http://localhost:3000.
#
#      docker compose exec engine clusterlink switchover apps --to local
#      docker compose exec engine clusterlink switchover apps --to remote
#
# 5. Remove everything:
#
#      docker compose down --volumes

services:
  # The gateway of the route "apps". It shares the network of the service "gateway" with the engine, so it needs no token.
  apps:
    image: clusterlink
    command: [gateway, serve, --route=apps, --name=apps-1, "--listen=0.0.0.0:9192", "--http-listen=127.0.0.1:9191"]
    depends_on:
      engine:
        condition: service_healthy
    network_mode: service:gateway
    # The check of the image asks the engine.
    healthcheck:
      test: [CMD, python, -c, "import urllib.request as r; r.urlopen('http://127.0.0.1:9191/readyz')"]
      interval: 5s
    # Requests in flight have 10 s, and it leaves the route within another 10 s.
    stop_grace_period: 30s
    restart: on-failure
    read_only: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges]

  # The application now writes through the gateway. The tool's own time limit of 1.5 s is too short for a write stall.
  orders:
    command:
      - bash
      - -c
      - |
        cd /opt/kafka/bin
        ./kafka-topics.sh --bootstrap-server source:9092 --create --if-not-exists --topic orders --partitions 1
        until (</dev/tcp/gateway/9192) 2>/dev/null; do sleep 1; done
        while sleep 1; do echo "ordered at $$(date)"; done |
          ./kafka-console-producer.sh --bootstrap-server gateway:9192 --topic orders --request-timeout-ms 30000
