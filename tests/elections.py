"""A benchmark: how long a cluster without sentinels needs to replace paused primaries.

    python -m tests.elections trivet valkey-server

The servers take turns, so that a busy machine slows them alike. `make bench` runs this.
"""

import argparse
import random
import statistics
import time
from contextlib import ExitStack

import redis

from trivet_deploy import LocalCluster

NODE_TIMEOUT_MS = 3000
# Keys of different shards.
KEYS = ("b", "a")
LIMIT_S = 60


def measure_s(cluster: LocalCluster, keys: tuple[str, ...]) -> float:
    """Pause the primaries of the keys, and return the time until all their replicas are primaries."""
    primaries = [cluster.primary_of(key) for key in keys]
    with ExitStack() as stack:
        replicas = [stack.enter_context(redis.Redis(port=cluster.replicas_of(key)[0].port)) for key in keys]
        for primary, key in zip(primaries, keys, strict=True):
            with redis.Redis(port=primary.port) as client:
                client.set(key, "v")
                client.wait(1, 5000)
        # The last round's votes expire, and the pause begins at any point between two pings.
        time.sleep(NODE_TIMEOUT_MS / 1000 * random.uniform(1, 1.5))
        began_s = time.monotonic()
        for primary in primaries:
            cluster.pause(primary)
        while any(replica.role()[0] != b"master" for replica in replicas):
            assert time.monotonic() - began_s < LIMIT_S, "no replica was promoted"
            time.sleep(0.02)
        took_s = time.monotonic() - began_s
    cluster.restore()
    return took_s


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure failovers by the cluster's vote.")
    parser.add_argument("servers", nargs="+", help="`trivet`, or the program of Redis or Valkey")
    parser.add_argument("--rounds", type=int, default=12)
    options = parser.parse_args()
    for shards, paused in ((3, 1), (5, 2)):
        with ExitStack() as stack:
            clusters = [
                stack.enter_context(LocalCluster(shards, down_after_ms=NODE_TIMEOUT_MS, server=server))
                for server in options.servers
            ]
            rounds = [[measure_s(each, KEYS[:paused]) for each in clusters] for _ in range(options.rounds)]
        for server, times_s in zip(options.servers, zip(*rounds, strict=True), strict=True):
            figures = f"median {statistics.median(times_s):.2f} s, {min(times_s):.2f} to {max(times_s):.2f} s"
            print(f"{paused} of {shards} primaries, {server}: {figures}", flush=True)


if __name__ == "__main__":
    main()
