# A primary, a replica and three sentinels, as teams write them for Redis. Only the image is Trivet's.

x-sentinel: &sentinel
  image: ${IMAGE}
  depends_on: [redis-1, redis-2]
  command:
    - sh
    - -c
    - |
      cat > /tmp/sentinel.conf <<END
      port 26379
      sentinel resolve-hostnames yes
      sentinel monitor mymaster redis-1 6379 2
      sentinel down-after-milliseconds mymaster 5000
      sentinel failover-timeout mymaster 60000
      sentinel parallel-syncs mymaster 1
      END
      exec redis-sentinel /tmp/sentinel.conf

services:
  redis-1:
    image: ${IMAGE}
    command: redis-server --appendonly yes
    volumes: ["redis-1:/data"]
  redis-2:
    image: ${IMAGE}
    command: redis-server --appendonly yes --replicaof redis-1 6379
    depends_on: [redis-1]
    volumes: ["redis-2:/data"]
  sentinel-1: *sentinel
  sentinel-2: *sentinel
  sentinel-3: *sentinel

volumes:
  redis-1:
  redis-2:
