"""Packages that only a few long tests need. They lack wheels for some Pythons, so they are not in the extra `test`."""

import subprocess
import sys
from pathlib import Path

from tests.support.tools import check_download, give_up, machine_environment


def install_into(directory: Path, *requirements: str) -> Path:
    """Install packages into a directory for PYTHONPATH, and return it. Skips the test if that fails."""
    check_download()
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--only-binary=:all:"]
    command = [*pip, f"--target={directory}", *requirements]
    result = subprocess.run(command, env=machine_environment(), capture_output=True, text=True, check=False)
    if result.returncode:
        give_up(f"pip cannot install {' '.join(requirements)}: {result.stderr[-300:]}")
    return directory
