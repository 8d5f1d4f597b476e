"""The test suites of libraries from PyPI pass with `--trivet-at`, without a changed line.

They name further addresses, so they run in a network namespace that has only loopback.
"""

import os
import re
import subprocess
import sys

import pytest

pytestmark = pytest.mark.release

# For each library its version, the SHA-256 of its sdist, where its tests are, and how many of them at least run.
SUITES = {
    "walrus": (
        "0.9.8",
        "fd2827ac265e857b485792c9da83ed6e22a00fe3e5fb9c2655ad59e2daf7966e",
        "walrus/tests/__init__.py",
        100,
    ),
    "rq": ("3.1.0", "34c72fd08421a4271bc64257041ec1de3a82f0522e3b9434a1aa370e3910b71c", "tests", 500),
}
# This test of rq signals a worker that has only just started. If the signal's exception interrupts `logging`, the
# worker keeps that module's lock, and never ends.
RACY = "tests/test_worker_pool.py::TestWorkerPool::test_check_workers"
# A worker of rq unsubscribes before it stops its listening thread. If the reply arrives in between, that thread sleeps
# for a minute, also with Redis. This plugin shortens only that sleep, and no wait for the server.
SHORT_SLEEPS = """
from redis.client import PubSub

original = PubSub.get_message

def get_message(self, ignore_subscribe_messages=False, timeout=0.0):
    if timeout and not self.subscribed:
        timeout = min(timeout, 0.1)
    return original(self, ignore_subscribe_messages, timeout)

PubSub.get_message = get_message
"""
ISOLATED = ["unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


def fetched(name, folder):
    version, digest, *_ = SUITES[name]
    command = [sys.executable, "-m", "pip", "download", "-q", "--no-deps", "--no-binary", name, "--require-hashes"]
    (folder / "wanted.txt").write_text(f"{name}=={version} --hash=sha256:{digest}\n")
    subprocess.run([*command, "-r", "wanted.txt"], cwd=folder, check=True, timeout=300)
    # The filters of tarfile came after Debian 12's Python.
    subprocess.run(["tar", "-xzf", f"{name}-{version}.tar.gz"], cwd=folder, check=True)
    return folder / f"{name}-{version}"


@pytest.mark.nightly(but_every=2)
@pytest.mark.whole_path
@pytest.mark.timeout(1200)
@pytest.mark.parametrize(
    ("name", "server"),
    [
        ("walrus", "embedded"),
        ("walrus", "simulated"),
        # Some tests of rq order the jobs of two workers by short sleeps, so they need free processors.
        pytest.param("rq", "embedded", marks=pytest.mark.alone),
    ],
)
def test_a_public_suite_passes_unchanged(tmp_path, name, server):
    if sys.platform != "linux" or subprocess.run([*ISOLATED, "true"], capture_output=True, check=False).returncode:
        if os.environ.get("CI") == "true":
            pytest.fail("this system cannot create a network namespace")
        pytest.skip("it needs unshare, ip, and the right to create a network namespace")
    *_, tests, least = SUITES[name]
    folder = fetched(name, tmp_path)
    plugins = ["-p", "trivet_deploy.pytest_plugin", "-p", "no:cacheprovider"]
    if name == "rq":
        (folder / "short_sleeps.py").write_text(SHORT_SLEEPS)
        plugins += ["-p", "short_sleeps"]
    options = ["--trivet-at", "localhost:6379", "--trivet-server", server, "--deselect", RACY]
    variables = {
        "PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
        "PYTHONPATH": str(folder),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "HOME": str(tmp_path),
        "TMPDIR": str(tmp_path),
    }
    command = [*ISOLATED, sys.executable, "-m", "pytest", "-q", *plugins, *options, tests]
    # rq's tests send signals to groups of processes.
    result = subprocess.run(
        command, cwd=folder, env=variables, capture_output=True, text=True, check=False, start_new_session=True
    )
    assert result.returncode == 0, result.stdout[-10_000:] + result.stderr[-2000:]
    assert int(re.search(r"(\d+) passed", result.stdout)[1]) >= least
