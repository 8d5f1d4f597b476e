# A primary, two replicas and three sentinels with a password and host names, as teams write them for Redis.
# Only the image is Trivet's.

x-redis: &redis
  image: ${IMAGE}
  environment:
    REDISCLI_AUTH: ${PASSWORD}

x-sentinel: &sentinel
  <<: *redis
  depends_on: [redis-1, redis-2, redis-3]
  command:
    - sh
    - -c
    - |
      cat > /tmp/sentinel.conf <<END
      requirepass ${PASSWORD}
      sentinel resolve-hostnames yes
      sentinel announce-hostnames yes
      sentinel monitor mymaster redis-1 6379 2
      sentinel auth-pass mymaster ${PASSWORD}
      sentinel down-after-milliseconds mymaster 5000
      END
      exec redis-server /tmp/sentinel.conf --sentinel

services:
  redis-1:
    <<: *redis
    command: redis-server --requirepass ${PASSWORD} --masterauth ${PASSWORD} --replica-announce-ip redis-1
    volumes: ["redis-1:/data"]
  redis-2:
    <<: *redis
    command: >-
      redis-server --requirepass ${PASSWORD} --masterauth ${PASSWORD} --replica-announce-ip redis-2
      --slaveof redis-1 6379
    depends_on: [redis-1]
    volumes: ["redis-2:/data"]
  redis-3:
    <<: *redis
    command: >-
      redis-server --requirepass ${PASSWORD} --masterauth ${PASSWORD} --replica-announce-ip redis-3
      --slaveof redis-1 6379
    depends_on: [redis-1]
    volumes: ["redis-3:/data"]
  sentinel-1: *sentinel
  sentinel-2: *sentinel
  sentinel-3: *sentinel

volumes:
  redis-1:
  redis-2:
  redis-3:
