# A poll that records its voters and counts their votes, with redis-rb.
#
# The remedy: a script counts a vote only if its voter is new, so a repeated request changes nothing.

require "redis"

VOTE = <<~LUA
  if redis.call("SADD", KEYS[1], ARGV[1]) == 1 then redis.call("INCR", KEYS[2]) end
  return redis.call("GET", KEYS[2])
LUA

redis = Redis.new(url: ENV.fetch("REDIS_URL"))

(1..).each do |voter|
  sleep 0.1
  redis.eval(VOTE, keys: ["voters", "votes"], argv: [voter])
rescue Redis::BaseConnectionError => error
  warn error.message
  retry
end
