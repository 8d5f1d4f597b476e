"""What checks Trivet itself, and compares it with Redis.

bench/       `trivet bench`: speed and memory
selftest/    `trivet simulate`: seeds that break simulated clusters
frameworks/  `trivet drill frameworks`: task queues and sessions behind the proxy, and on Redis
"""
