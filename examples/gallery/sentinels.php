<?php
// The applications in PHP share this function, because phpredis does not look for the primary by itself.

/** Connect to the node that the sentinels name as the primary. A read timeout of -1 means no limit. */
function connect_to_primary(float $read_timeout_s): Redis
{
    $service = getenv('REDIS_SENTINEL_SERVICE');
    foreach (explode(',', getenv('REDIS_SENTINELS')) as $address) {
        try {
            [$host, $port] = explode(':', $address);
            $sentinel = new Redis();
            $sentinel->connect($host, (int) $port, 2, null, 0, 2);
            [$host, $port] = $sentinel->rawCommand('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', $service);
        } catch (RedisException) {
            continue;
        }
        $redis = new Redis();
        $redis->connect($host, (int) $port, 2);
        $redis->setOption(Redis::OPT_READ_TIMEOUT, $read_timeout_s);
        return $redis;
    }
    throw new RedisException('no sentinel answers');
}
