"""Take the pictures of the live page and of a drill's report with chromium: see `make screenshots`."""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from trivet_client.sync import ClusterClient
from trivet_deploy import LocalCluster
from trivet_deploy.drills.checkers.findings import evaluate
from trivet_deploy.drills.recording import Recording
from trivet_deploy.drills.report.files import Report

DOCS: Final = Path(__file__).parents[1]
_REPORTS: Final = DOCS.parent / "build/drills/processes"
_WIDTH_PX: Final = 1000
_PHASE_S: Final = 18


def drill_report() -> None:
    """Show the run of partition-primary that `make drills` has put into the table, so that their figures agree."""
    for path in _REPORTS.glob("*-partition-primary-processes.json"):
        recording = Recording.from_json(json.dumps(json.loads(path.read_text())["recording"]))
        with tempfile.TemporaryDirectory() as directory:
            report = Report(Path(directory))
            report.add(evaluate(recording))
            _photograph(report.page.as_uri(), DOCS / "drill-report.png", 1156)


def live_page() -> None:
    """Show a cluster under load whose primary was killed, and has returned as a replica."""
    with LocalCluster(primaries=3, replicas=1, sentinels=3) as cluster:
        entry = ("127.0.0.1", cluster.nodes[0].port)
        options = ["{}:{}".format(*entry), "--listen", "127.0.0.1:0", "--ignore", "one-host"]
        command = [sys.executable, "-m", "trivet_deploy.cli", "metrics", *options]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as metrics, ClusterClient([entry]) as client:
            try:
                assert metrics.stdout is not None
                url = metrics.stdout.readline().split()[-3]
                _shop(client)
                with cluster.primary_killed("cart:1"):
                    _shop(client)
                _shop(client)
                _photograph(url, DOCS / "live-page.png", 920)
            finally:
                metrics.terminate()


def _shop(client: "ClusterClient[bytes]") -> None:
    end_s = time.monotonic() + _PHASE_S
    while time.monotonic() < end_s:
        key = f"cart:{time.monotonic_ns()}"
        client.set(key, "tea" * 100)
        client.get(key)
        time.sleep(0.002)


def _photograph(url: str, picture: Path, height_px: int) -> None:
    options = ["--headless", "--hide-scrollbars", "--disable-lcd-text", f"--window-size={_WIDTH_PX},{height_px}"]
    options += ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
    # Chromium refuses to start its sandbox as root.
    options += ["--no-sandbox"] if os.geteuid() == 0 else []
    subprocess.run(["chromium", *options, f"--screenshot={picture}", url], check=True, capture_output=True, timeout=60)


if __name__ == "__main__":
    for name in sys.argv[1:]:
        {"drill-report": drill_report, "live-page": live_page}[name]()
