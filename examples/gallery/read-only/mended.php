<?php
// A daemon that keeps an exchange rate up to date, with phpredis.
//
// The remedy: after an error, such as READONLY, it drops the connection and asks the sentinels again.

require __DIR__ . '/../sentinels.php';

while (true) {
    try {
        $redis ??= connect_to_primary(read_timeout_s: 10);
        $redis->set('rate:eur', random_int(10_000, 12_000));
    } catch (RedisException $error) {
        error_log($error->getMessage());
        $redis = null;
    }
    usleep(100_000);
}
