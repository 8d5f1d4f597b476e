"""The test suite of a library from PyPI passes with `--trivet-at`, without a changed line.

It names further addresses, so it runs in a network namespace that has only loopback.
"""

import os
import re
import subprocess
import sys

import pytest

pytestmark = pytest.mark.release

VERSION, SHA_256 = "0.9.8", "fd2827ac265e857b485792c9da83ed6e22a00fe3e5fb9c2655ad59e2daf7966e"
ISOLATED = ["unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


def fetched(folder):
    command = [sys.executable, "-m", "pip", "download", "-q", "--no-deps", "--no-binary", "walrus", "--require-hashes"]
    (folder / "wanted.txt").write_text(f"walrus=={VERSION} --hash=sha256:{SHA_256}\n")
    subprocess.run([*command, "-r", "wanted.txt"], cwd=folder, check=True, timeout=300)
    # The filters of tarfile came after Debian 12's Python.
    subprocess.run(["tar", "-xzf", f"walrus-{VERSION}.tar.gz"], cwd=folder, check=True)
    return folder / f"walrus-{VERSION}"


@pytest.mark.whole_path
@pytest.mark.timeout(1200)
def test_the_suite_of_walrus_passes_unchanged(tmp_path):
    if sys.platform != "linux" or subprocess.run([*ISOLATED, "true"], capture_output=True, check=False).returncode:
        if os.environ.get("CI") == "true":
            pytest.fail("this system cannot create a network namespace")
        pytest.skip("it needs unshare, ip, and the right to create a network namespace")
    folder = fetched(tmp_path)
    plugins = ["-p", "trivet_deploy.pytest_plugin", "-p", "no:cacheprovider"]
    options = ["--trivet-at", "localhost:6379", "--trivet-server", "embedded"]
    variables = {
        "PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
        "PYTHONPATH": str(folder),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "HOME": str(tmp_path),
        "TMPDIR": str(tmp_path),
    }
    command = [*ISOLATED, sys.executable, "-m", "pytest", "-q", *plugins, *options, "walrus/tests/__init__.py"]
    result = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout[-10_000:] + result.stderr[-2000:]
    assert int(re.search(r"(\d+) passed", result.stdout)[1]) >= 100
