# A worker that writes a heartbeat, with redis-rb.
#
# The fault: it knows only the address of the first primary, so after a failover it logs errors for ever.

require "redis"

redis = Redis.new(url: ENV.fetch("REDIS_URL"))

loop do
  sleep 0.1
  redis.set("heartbeat", Time.now.to_f)
rescue Redis::BaseError => error
  warn error.message
end
