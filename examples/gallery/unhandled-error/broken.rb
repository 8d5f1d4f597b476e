# A sensor that stores its latest reading on one shard of a cluster, with redis-rb.
#
# The fault: the first broken connection ends the program.

require "redis"

redis = Redis.new(cluster: [ENV.fetch("REDIS_URL")])

loop do
  sleep 0.1
  redis.set("temperature", rand(18.0..24.0))
end
