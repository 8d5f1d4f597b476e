"""Run many kills: `python -m tests.crashes [--kills 200] [--seed 1]`. The exit status is 0 if no write was lost."""

import argparse
import sys
import tempfile
import time
from pathlib import Path

from tests.crashes.cluster import kill_in_cluster
from tests.crashes.kills import kill_alone, kill_primary


def main() -> int:
    """Run the command line."""
    parser = argparse.ArgumentParser(description="Kill nodes while clients write, and check which writes are left.")
    parser.add_argument(
        "--kills", type=int, default=200, help="in the cluster, and for each appendfsync (default: 200)"
    )
    parser.add_argument("--only-cluster", action="store_true", help="only the cluster with the defaults of trivet up")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    started_s = time.monotonic()
    operations = kill_in_cluster(options.kills, options.seed)
    counts = f"{len(operations)} operations, of which {sum(not each.succeeded for each in operations)} failed"
    print(f"cluster: {options.kills} kills, {counts}, {_since(started_s)}", flush=True)
    if options.only_cluster:
        return 0
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        for policy in ("always", "everysec"):
            started_s = time.monotonic()
            writes = kill_alone(directory, policy, options.kills, options.seed)
            print(f"appendfsync {policy}: {options.kills} kills, {writes} writes, {_since(started_s)}", flush=True)
        for persistence in (("--save", "3600 1"), ("--appendonly", "yes")):
            started_s = time.monotonic()
            kills = max(10, options.kills // 10)
            kill_primary(directory, kills, options.seed, *persistence)
            print(f"primary with {persistence[0][2:]} and a replica: {kills} kills, {_since(started_s)}", flush=True)
    return 0


def _since(started_s: float) -> str:
    return f"{time.monotonic() - started_s:.0f} s"


if __name__ == "__main__":
    sys.exit(main())
