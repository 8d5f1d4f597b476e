"""A batch loads rows, ranks them, deletes them, and ends. Each phase takes eight seconds."""

import time

from service import WITH_RETRIES, report, through_sentinels

client = through_sentinels(**WITH_RETRIES)
for phase in ("HSET row:{} state new", "ZADD ranking 1 {}", "DEL row:{}"):
    for number in range(80):
        client.execute_command(*phase.format(number).split())
        report("rows")
        time.sleep(0.1)
