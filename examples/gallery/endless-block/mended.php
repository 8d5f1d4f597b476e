<?php
// A worker that only waits for jobs, with phpredis.
//
// The remedy: it waits for one second at a time, and gives the connection up if no reply comes within two.

require __DIR__ . '/../sentinels.php';

while (true) {
    try {
        $redis = connect_to_primary(read_timeout_s: 2);
        while (true) {
            if ($job = $redis->blPop(['jobs'], 1)) {
                echo "working on $job[1]\n";
            }
        }
    } catch (RedisException $error) {
        error_log($error->getMessage());
        usleep(100_000);
    }
}
