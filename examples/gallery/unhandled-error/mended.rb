# A sensor that stores its latest reading on one shard of a cluster, with redis-rb.
#
# The remedy: it logs the error and goes on, and the client finds the new primary.

require "redis"

redis = Redis.new(cluster: [ENV.fetch("REDIS_URL")])

loop do
  sleep 0.1
  redis.set("temperature", rand(18.0..24.0))
rescue Redis::BaseError => error
  warn error.message
end
