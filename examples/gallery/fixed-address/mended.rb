# A worker that writes a heartbeat, with redis-rb.
#
# The remedy: the client asks the sentinels for the primary whenever it connects.

require "redis"

sentinels = ENV.fetch("REDIS_SENTINELS").split(",").map do |address|
  host, _, port = address.rpartition(":")
  { host: host, port: port.to_i }
end
redis = Redis.new(url: "redis://#{ENV.fetch("REDIS_SENTINEL_SERVICE")}", sentinels: sentinels)

loop do
  sleep 0.1
  redis.set("heartbeat", Time.now.to_f)
rescue Redis::BaseError => error
  warn error.message
end
