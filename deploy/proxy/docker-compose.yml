# A primary, a replica and three sentinels with synchronous replication, behind one address. docs/containers.md explains it.
#
#     docker compose -f deploy/proxy/docker-compose.yml up -d
#     redis://127.0.0.1:6379        from this machine; other containers of the network use redis://proxy:6379
#
# Variables can set PROXY_PORT, TRIVET_BIND, TRIVET_PASSWORD, TRIVET_SETTINGS, TRIVET_IMAGE and TRIVET_BASE. Compose reads
# the file .env in this directory. For the one at the top of the clone, add `--env-file .env`.

x-environment: &environment
  TRIVET_HOST_ID: docker
  # Through these, `trivet status` finds all servers, also in a container that has none.
  TRIVET_SERVERS: proxy:6379 node-1:6379 node-2:6379
  TRIVET_PROXIES: proxy:6379
  TRIVET_BIND: ${TRIVET_BIND:-}
  TRIVET_PASSWORD: ${TRIVET_PASSWORD:-}
  TRIVET_SETTINGS: ${TRIVET_SETTINGS:-}

x-server: &server
  image: ${TRIVET_IMAGE:-trivet:latest}
  # node-1 builds it for all services.
  pull_policy: never
  restart: unless-stopped
  # Time for a node to wait for its replicas, and to save a large snapshot. Docker cannot see progress.
  stop_grace_period: 10m
  environment: *environment
  # It passes as soon as the server is ready, and then runs only twice a minute.
  healthcheck:
    test: [CMD, trivet-health, --paced]
    interval: 1s
    timeout: 90s
    start_period: 60s
    retries: 3

services:
  proxy:
    <<: *server
    command: >-
      proxy --bind * --protected-mode no --primary-name trivet
      --sentinels "sentinel-1:26379 sentinel-2:26379 sentinel-3:26379"
    ports: ["${TRIVET_BIND:-127.0.0.1}:${PROXY_PORT:-6379}:6379"]
    # Otherwise each container would leave an anonymous volume behind.
    tmpfs: ["/data:mode=1777"]
    depends_on: [sentinel-1, sentinel-2, sentinel-3]

  # Is healthy once any one server may die, and ends with the reason if that does not happen. It also gives a node with a
  # new volume the users of the other. Let applications depend on this service.
  ready:
    <<: *server
    restart: "no"
    stop_grace_period: 1s
    command:
      - sh
      - -c
      - >-
        trivet-entrypoint form --no-cluster node-1:6379 node-2:6379
        --sentinel sentinel-1:26379 --sentinel sentinel-2:26379 --sentinel sentinel-3:26379
        && exec trivet form --watch --no-cluster node-1:6379 node-2:6379
    init: true
    tmpfs: ["/data:mode=1777"]
    depends_on: [proxy]

  node-1:
    <<: *server
    build:
      context: ../..
      dockerfile: deploy/image/Dockerfile
      args:
        BASE: ${TRIVET_BASE:-python:3.11-slim-bookworm}
        TRIVET_IMAGE: ${TRIVET_IMAGE:-trivet:latest}
    command: node /data/node.conf --shutdown-on-sigterm failover --replica-announce-ip node-1
    volumes: ["node-1:/data", "./node.conf:/etc/trivet/node.conf:ro,z"]

  node-2:
    <<: *server
    command: node /data/node.conf --shutdown-on-sigterm failover --replica-announce-ip node-2
    environment:
      <<: *environment
      # Only for its first start. Afterwards the sentinels decide.
      TRIVET_REPLICA_OF: node-1 6379
    volumes: ["node-2:/data", "./node.conf:/etc/trivet/node.conf:ro,z"]
    depends_on: [node-1]

  sentinel-1:
    <<: *server
    command: sentinel /data/sentinel.conf --sentinel announce-ip sentinel-1
    volumes: ["sentinel-1:/data", "./sentinel.conf:/etc/trivet/sentinel.conf:ro,z"]
    depends_on: [node-2]

  sentinel-2:
    <<: *server
    command: sentinel /data/sentinel.conf --sentinel announce-ip sentinel-2
    volumes: ["sentinel-2:/data", "./sentinel.conf:/etc/trivet/sentinel.conf:ro,z"]
    depends_on: [node-2]

  sentinel-3:
    <<: *server
    command: sentinel /data/sentinel.conf --sentinel announce-ip sentinel-3
    volumes: ["sentinel-3:/data", "./sentinel.conf:/etc/trivet/sentinel.conf:ro,z"]
    depends_on: [node-2]

  # Runs any command of `trivet` with the files of both nodes, for docs/backup.md. `up` does not start it.
  tools:
    <<: *server
    profiles: [tools]
    restart: "no"
    healthcheck:
      disable: true
    command: aof --history /nodes
    volumes: ["node-1:/nodes/node-1:ro", "node-2:/nodes/node-2:ro"]

volumes:
  node-1:
  node-2:
  sentinel-1:
  sentinel-2:
  sentinel-3:
