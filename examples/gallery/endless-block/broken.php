<?php
// A worker that only waits for jobs, with phpredis.
//
// The fault: it waits without a limit, so it cannot tell a frozen primary from an empty queue.

require __DIR__ . '/../sentinels.php';

while (true) {
    try {
        $redis = connect_to_primary(read_timeout_s: -1);
        while (true) {
            if ($job = $redis->blPop(['jobs'], 0)) {
                echo "working on $job[1]\n";
            }
        }
    } catch (RedisException $error) {
        error_log($error->getMessage());
        usleep(100_000);
    }
}
