<?php
// A daemon that keeps an exchange rate up to date, with phpredis.
//
// The fault: it asks the sentinels only once. After a planned failover its node is a replica, which replies READONLY
// to each write.

require __DIR__ . '/../sentinels.php';

while (true) {
    try {
        $redis ??= connect_to_primary(read_timeout_s: 10);
        $redis->set('rate:eur', random_int(10_000, 12_000));
    } catch (RedisException $error) {
        error_log($error->getMessage());
    }
    usleep(100_000);
}
