# Fails unless each voter has exactly one vote. A drill sees that a write was sent again, but not whether that did harm.

require "redis"

redis = Redis.new(url: ENV.fetch("REDIS_URL"))
votes = redis.get("votes").to_i
voters = redis.scard("voters")
puts "#{votes} votes of #{voters} voters"
exit(votes.positive? && votes == voters)
