"""Measures how soon the Compose cluster is ready, and what it costs the machine while it idles. It needs Linux.

    python tests/docker/measure_compose.py [--rounds 3] CLONE=IMAGE...

The clones take turns. The cost is that of the whole machine less its cost without the cluster, so that Docker's own
work counts. Run nothing else meanwhile.
"""

import argparse
import math
import os
import statistics
import subprocess
import sys
import time
from pathlib import Path

from trivet_deploy.servers.backends.compose import compose_command

SETTLE_S = 10


def busy_cores(seconds):
    def busy_s():
        user, nice, system, _, _, hard, soft = map(int, Path("/proc/stat").read_text().split()[1:8])
        return (user + nice + system + hard + soft) / os.sysconf("SC_CLK_TCK")

    before = busy_s()
    time.sleep(seconds)
    return (busy_s() - before) / seconds


def measure(clone, image, idle_s):
    """Return the seconds until the cluster is ready, and the cores that it uses afterwards."""

    def compose(*words):
        command = [*compose_command(), "--project-name", "trivet-measure", *words]
        subprocess.run(command, cwd=clone, env=os.environ | {"TRIVET_IMAGE": image}, check=True, capture_output=True)

    without = busy_cores(5)
    try:
        started = time.monotonic()
        compose("up", "--detach")
        # Before 0.9, only this waited for the cluster.
        if "\n  ready:" not in Path(clone, "docker-compose.yml").read_text():
            compose("up", "form")
        ready_s = time.monotonic() - started
        if not idle_s:
            return ready_s, math.nan
        time.sleep(SETTLE_S)
        return ready_s, busy_cores(idle_s) - without
    finally:
        compose("down", "--volumes", "--timeout", "0")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--idle-seconds", type=float, default=63, help="two rounds of the health checks; 0 for none")
    parser.add_argument("clones", nargs="+", metavar="CLONE=IMAGE")
    options = parser.parse_args()
    rounds = [
        [measure(*each.split("="), options.idle_seconds) for each in options.clones] for _ in range(options.rounds)
    ]
    for name, results in zip(options.clones, zip(*rounds, strict=True), strict=True):
        ready_s, cores = map(statistics.median, zip(*results, strict=True))
        each = ", ".join(f"{one_s:.1f} s {one:.0%}" for one_s, one in results)
        sys.stdout.write(f"{name}: ready after {ready_s:.1f} s, idle at {cores:.0%} of a core ({each})\n")


if __name__ == "__main__":
    main()
