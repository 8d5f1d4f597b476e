"""Older releases of libraries from PyPI, each in a directory of its own, for PYTHONPATH."""

import fcntl
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.tools import CACHE, check_download, give_up


def old_release(package: str, version: str) -> Path:
    """Return the directory with a release of a pure package. Skips the test if it cannot be installed."""
    check_download()
    folder = CACHE / f"pypi-{package}-{version}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{folder.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "complete").exists():
            shutil.rmtree(folder, ignore_errors=True)
            install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile"]
            if subprocess.run([*install, f"--target={folder}", f"{package}=={version}"], check=False).returncode:
                give_up(f"needs {package} {version}: pip could not install it")
            (folder / "complete").touch()
    return folder
