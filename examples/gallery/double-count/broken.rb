# A poll that records its voters and counts their votes, with redis-rb.
#
# The fault: it retries after a broken connection. If only the reply was lost, the vote counts twice.

require "redis"

redis = Redis.new(url: ENV.fetch("REDIS_URL"))

(1..).each do |voter|
  sleep 0.1
  redis.multi do |transaction|
    transaction.sadd("voters", [voter])
    transaction.incr("votes")
  end
rescue Redis::BaseConnectionError => error
  warn error.message
  retry
end
