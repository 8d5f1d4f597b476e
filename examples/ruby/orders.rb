require "redis"

# The open orders of a shop, on a primary that sentinels watch.
class Orders
  PATIENCE_S = 60
  LIFETIME_S = 3600

  def initialize
    sentinels = ENV.fetch("REDIS_SENTINELS").split(",").map do |address|
      host, port = address.split(":")
      { host: host, port: port.to_i }
    end
    @redis = Redis.new(url: "redis://#{ENV.fetch("REDIS_SENTINEL_SERVICE")}", sentinels: sentinels)
  end

  # After a broken connection, nobody knows whether the write has run. Repeating SADD does no harm, while RPUSH would
  # place the order twice.
  def place(id)
    retrying { @redis.sadd("orders", [id]) }
    retrying { @redis.expire("orders", LIFETIME_S) }
  end

  def all
    retrying { @redis.smembers("orders") }.sort
  end

  private

  # A new connection asks the sentinels for the primary again.
  def retrying
    deadline ||= Time.now + PATIENCE_S
    yield
  rescue Redis::BaseError
    raise if Time.now > deadline

    @redis.close
    sleep 0.1
    retry
  end
end
