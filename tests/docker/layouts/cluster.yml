# Six nodes, and a container that joins them, as teams write them for Redis. Only the image is Trivet's.

x-redis: &redis
  image: ${IMAGE}
  command: >-
    redis-server --cluster-enabled yes --cluster-config-file nodes.conf --cluster-node-timeout 15000 --appendonly yes

services:
  redis-1:
    <<: *redis
    volumes: ["redis-1:/data"]
  redis-2:
    <<: *redis
    volumes: ["redis-2:/data"]
  redis-3:
    <<: *redis
    volumes: ["redis-3:/data"]
  redis-4:
    <<: *redis
    volumes: ["redis-4:/data"]
  redis-5:
    <<: *redis
    volumes: ["redis-5:/data"]
  redis-6:
    <<: *redis
    volumes: ["redis-6:/data"]
  create:
    image: ${IMAGE}
    depends_on: [redis-1, redis-2, redis-3, redis-4, redis-5, redis-6]
    command:
      - sh
      - -c
      - |
        for n in 1 2 3 4 5 6; do
          until redis-cli -h redis-$$n ping; do sleep 1; done
          nodes="$$nodes redis-$$n:6379"
        done
        redis-cli --cluster create $$nodes --cluster-replicas 1 --cluster-yes

volumes:
  redis-1:
  redis-2:
  redis-3:
  redis-4:
  redis-5:
  redis-6:
