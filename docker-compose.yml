# A cluster of six nodes and three sentinels. `docker compose up -d` builds the image if it is missing, and ends when the
# cluster is ready. docs/containers.md explains it.
#
#     redis-cli -c -p 7001                                          from this machine; nodes listen on 127.0.0.1:7001 to 7006
#     redis-cli -p 26379 sentinel masters                           sentinels listen on 127.0.0.1:26379 to 26381
#     docker compose exec node-1 redis-cli -c                       in the network; other containers use node-1:6379
#     docker compose exec node-1 trivet status                      the roles and states of all servers
#     trivet cluster check 127.0.0.1:7001 --ignore one-host         all tools work from this machine, too
#
# A file .env can set the ports (NODE_1_PORT ...), TRIVET_PASSWORD, TRIVET_SETTINGS and TRIVET_REPLICATION_MODE=async.
# Without the last, replication is synchronous, and no crash, power failure or failover loses an acknowledged write.
# The image is compiled. If you change the source, TRIVET_IMAGE=trivet:interpreted is quicker to build, but runs slower.
# In the containers, redis-cli and the tools know the password. On this machine, export it as REDISCLI_AUTH.

x-image: &image
  image: ${TRIVET_IMAGE:-trivet:latest}
  # node-1 builds it for all services.
  pull_policy: never
  environment:
    # All containers share one machine, and `trivet cluster check` says so.
    TRIVET_HOST_ID: docker
    # Through these, `trivet status` finds all servers, also in a container that has none.
    TRIVET_SERVERS: node-1:6379 node-2:6379 node-3:6379
    TRIVET_BIND: ${TRIVET_BIND:-}
    TRIVET_PASSWORD: ${TRIVET_PASSWORD:-}
    TRIVET_REPLICATION_MODE: ${TRIVET_REPLICATION_MODE:-}
    TRIVET_SETTINGS: ${TRIVET_SETTINGS:-}
    TRIVET_CLUSTER_SECRET: ${TRIVET_CLUSTER_SECRET:-}
    TRIVET_CLUSTER_SECRET_PREVIOUS: ${TRIVET_CLUSTER_SECRET_PREVIOUS:-}
    TRIVET_CLUSTER_SECRET_REQUIRED: ${TRIVET_CLUSTER_SECRET_REQUIRED:-}

x-server: &server
  <<: *image
  restart: unless-stopped
  # Time for a primary to hand over, to wait for its replicas, and to save a large snapshot. Docker cannot see progress.
  stop_grace_period: 10m
  # It passes as soon as the server is ready, and then runs only twice a minute.
  healthcheck: &healthcheck
    test: [CMD, trivet-health, --paced]
    interval: 1s
    timeout: 90s
    start_period: 60s
    retries: 3

x-tool: &tool
  <<: *image
  # Otherwise each container would leave an anonymous volume behind.
  tmpfs: ["/data:mode=1777"]
  healthcheck:
    disable: true

x-node: &node
  <<: *server
  networks:
    default:
      # By this name, `form` finds nodes that were added later.
      aliases: [trivet-nodes]

x-spare: &spare
  <<: *node
  profiles: [more]
  healthcheck:
    <<: *healthcheck
    test: [CMD, trivet-health, --spare]

services:
  node-1:
    <<: *node
    build:
      context: .
      dockerfile: deploy/image/Dockerfile
      args:
        BASE: ${TRIVET_BASE:-python:3.11-slim-bookworm}
        TRIVET_IMAGE: ${TRIVET_IMAGE:-trivet:latest}
    command: >-
      node /data/node.conf --cluster-announce-ip node-1 --replica-announce-ip node-1
      --external-port 7000 --external-endpoint ${TRIVET_HOST:-127.0.0.1}:${NODE_1_PORT:-7001}
    ports: ["${TRIVET_BIND:-127.0.0.1}:${NODE_1_PORT:-7001}:7000"]
    volumes: ["node-1:/data"]

  node-2:
    <<: *node
    command: >-
      node /data/node.conf --cluster-announce-ip node-2 --replica-announce-ip node-2
      --external-port 7000 --external-endpoint ${TRIVET_HOST:-127.0.0.1}:${NODE_2_PORT:-7002}
    ports: ["${TRIVET_BIND:-127.0.0.1}:${NODE_2_PORT:-7002}:7000"]
    volumes: ["node-2:/data"]

  node-3:
    <<: *node
    command: >-
      node /data/node.conf --cluster-announce-ip node-3 --replica-announce-ip node-3
      --external-port 7000 --external-endpoint ${TRIVET_HOST:-127.0.0.1}:${NODE_3_PORT:-7003}
    ports: ["${TRIVET_BIND:-127.0.0.1}:${NODE_3_PORT:-7003}:7000"]
    volumes: ["node-3:/data"]

  node-4:
    <<: *node
    command: >-
      node /data/node.conf --cluster-announce-ip node-4 --replica-announce-ip node-4
      --external-port 7000 --external-endpoint ${TRIVET_HOST:-127.0.0.1}:${NODE_4_PORT:-7004}
    ports: ["${TRIVET_BIND:-127.0.0.1}:${NODE_4_PORT:-7004}:7000"]
    volumes: ["node-4:/data"]

  node-5:
    <<: *node
    command: >-
      node /data/node.conf --cluster-announce-ip node-5 --replica-announce-ip node-5
      --external-port 7000 --external-endpoint ${TRIVET_HOST:-127.0.0.1}:${NODE_5_PORT:-7005}
    ports: ["${TRIVET_BIND:-127.0.0.1}:${NODE_5_PORT:-7005}:7000"]
    volumes: ["node-5:/data"]

  node-6:
    <<: *node
    command: >-
      node /data/node.conf --cluster-announce-ip node-6 --replica-announce-ip node-6
      --external-port 7000 --external-endpoint ${TRIVET_HOST:-127.0.0.1}:${NODE_6_PORT:-7006}
    ports: ["${TRIVET_BIND:-127.0.0.1}:${NODE_6_PORT:-7006}:7000"]
    volumes: ["node-6:/data"]

  # Two further nodes, for `trivet cluster add-node`. They start only with COMPOSE_PROFILES=more.
  node-7:
    <<: *spare
    command: >-
      node /data/node.conf --cluster-announce-ip node-7 --replica-announce-ip node-7
      --external-port 7000 --external-endpoint ${TRIVET_HOST:-127.0.0.1}:${NODE_7_PORT:-7007}
    ports: ["${TRIVET_BIND:-127.0.0.1}:${NODE_7_PORT:-7007}:7000"]
    volumes: ["node-7:/data"]

  node-8:
    <<: *spare
    command: >-
      node /data/node.conf --cluster-announce-ip node-8 --replica-announce-ip node-8
      --external-port 7000 --external-endpoint ${TRIVET_HOST:-127.0.0.1}:${NODE_8_PORT:-7008}
    ports: ["${TRIVET_BIND:-127.0.0.1}:${NODE_8_PORT:-7008}:7000"]
    volumes: ["node-8:/data"]

  sentinel-1:
    <<: *server
    command: >-
      sentinel /data/sentinel.conf --sentinel announce-ip sentinel-1
      --external-port 36379 --external-endpoint ${TRIVET_HOST:-127.0.0.1}:${SENTINEL_1_PORT:-26379}
    ports: ["${TRIVET_BIND:-127.0.0.1}:${SENTINEL_1_PORT:-26379}:36379"]
    volumes: ["sentinel-1:/data"]

  sentinel-2:
    <<: *server
    command: >-
      sentinel /data/sentinel.conf --sentinel announce-ip sentinel-2
      --external-port 36379 --external-endpoint ${TRIVET_HOST:-127.0.0.1}:${SENTINEL_2_PORT:-26380}
    ports: ["${TRIVET_BIND:-127.0.0.1}:${SENTINEL_2_PORT:-26380}:36379"]
    volumes: ["sentinel-2:/data"]

  sentinel-3:
    <<: *server
    command: >-
      sentinel /data/sentinel.conf --sentinel announce-ip sentinel-3
      --external-port 36379 --external-endpoint ${TRIVET_HOST:-127.0.0.1}:${SENTINEL_3_PORT:-26381}
    ports: ["${TRIVET_BIND:-127.0.0.1}:${SENTINEL_3_PORT:-26381}:36379"]
    volumes: ["sentinel-3:/data"]

  # Forms the cluster, waits until it is ready, and ends. Later calls take nodes back that have lost their data.
  # It depends on no server, because `run form` would then recreate all of them at once during an upgrade.
  form:
    <<: *tool
    restart: on-failure:1
    command:
      form --replicas 1 --discover trivet-nodes:6379
      node-1:6379 node-2:6379 node-3:6379 node-4:6379 node-5:6379 node-6:6379
      --sentinel sentinel-1:26379 --sentinel sentinel-2:26379 --sentinel sentinel-3:26379

  # Starts when `form` has succeeded, and runs as long as a node does. Let applications depend on this service.
  ready:
    <<: *tool
    command: [sh, -c, "while sleep 10 && getent hosts trivet-nodes >/dev/null; do true; done"]
    init: true
    healthcheck: *healthcheck
    depends_on:
      form: {condition: service_completed_successfully}
      node-1: &started {condition: service_started}
      node-2: *started
      node-3: *started
      node-4: *started
      node-5: *started
      node-6: *started
      sentinel-1: *started
      sentinel-2: *started
      sentinel-3: *started

  # Has no container. Compose 2 would otherwise leave these volumes out of `down --volumes` without the profile `more`.
  more-volumes:
    <<: *tool
    deploy: {mode: replicated, replicas: 0}
    volumes: ["node-7:/nodes/node-7", "node-8:/nodes/node-8"]

  # Runs any command of `trivet` with the files of all nodes, for docs/backup.md. `up` does not start it.
  tools:
    <<: *image
    profiles: [tools]
    healthcheck:
      disable: true
    command: aof --history /nodes
    volumes:
      - node-1:/nodes/node-1:ro
      - node-2:/nodes/node-2:ro
      - node-3:/nodes/node-3:ro
      - node-4:/nodes/node-4:ro
      - node-5:/nodes/node-5:ro
      - node-6:/nodes/node-6:ro
      - node-7:/nodes/node-7:ro
      - node-8:/nodes/node-8:ro

volumes:
  node-1:
  node-2:
  node-3:
  node-4:
  node-5:
  node-6:
  node-7:
  node-8:
  sentinel-1:
  sentinel-2:
  sentinel-3:
