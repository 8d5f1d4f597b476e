"""Other programs that tests need. Missing ones are downloaded from Debian or conda-forge."""

import fcntl
import functools
import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# This directory is next to the virtual environments. git ignores it.
UNPACKED = ROOT / ".venv-redis"
REDIS_PACKAGES = ("redis-server", "redis-tools")
# Dependencies of the packages that a minimal Debian or Ubuntu may lack.
REDIS_LIBRARIES = ("libjemalloc2", "liblzf1", "libatomic1")
_REDIS_PROGRAMS = ("redis-server", "redis-cli", "redis-benchmark", "redis-check-rdb")
# All checkouts of a user share the programs from conda-forge.
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "trivet-tests"
# The package, which has the name of its program, and the version.
NEWER_SERVERS = {"valkey": ("valkey-server", "9.1"), "redis-8": ("redis-server", "8.8")}
# The version that Trivet reports.
REPORTED_REDIS = ("redis-server", "7.4")
# It is built for old systems, so it lacks some calls of Linux.
OTHER_PYTHON = ("python", "3.14")
KUBERNETES_PACKAGES = (("kubernetes", "1.34"), ("etcd", "3.4"), ("coredns", "1.8"))
# Debian 12 has only version 1.
NEWER_COMPOSE = ("docker-compose", "5")
# actionlint checks the workflows, and calls shellcheck for their commands.
WORKFLOW_CHECKERS = (("actionlint", "1.7"), ("shellcheck", "0.11"))
_DOWNLOAD_SECONDS = 100


def newer_server(name: str) -> Path:
    """Return the server program of "valkey" or "redis-8". Skips the test if it cannot be installed."""
    return conda_program(*NEWER_SERVERS[name])


def conda_program(package: str, version: str) -> Path:
    """Return the program that has the name of a package of conda-forge. Skips the test if it cannot be installed."""
    import pytest  # noqa: PLC0415 (tests/run.py imports this module before pytest is installed)

    program = install_from_conda(package, version)
    if program is None:
        pytest.skip(f"needs {package} {version}: micromamba is missing, or could not install it")
    return program


@functools.cache
def install_from_conda(package: str, version: str) -> Path | None:
    """Install a package of conda-forge, unless the cache has it. Return the program of its name, or None."""
    prefix = CACHE / f"{package}-{version}"
    complete = prefix / "complete"
    try:
        CACHE.mkdir(parents=True, exist_ok=True)
        with (CACHE / f"{prefix.name}.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not complete.exists():
                shutil.rmtree(prefix, ignore_errors=True)
                create = ["micromamba", "create", "--yes", "--quiet", "--override-channels", "--channel=conda-forge"]
                command = [*create, f"--prefix={prefix}", f"{package}={version}"]
                subprocess.run(command, check=True, timeout=_DOWNLOAD_SECONDS)
                complete.touch()
    except (OSError, subprocess.SubprocessError):
        return None
    return prefix / "bin" / package


def redis_environment() -> dict[str, str] | None:
    """Return the environment variables to run redis-server with. Downloads it if it is missing. None if that fails."""
    if _has_redis(os.environ.get("PATH", "")):
        return {}
    if shutil.which("apt-get") is None:
        return None
    if os.geteuid() == 0:
        _install_redis()
        return {} if _has_redis(os.environ.get("PATH", "")) else None
    _unpack_redis()
    libraries = ":".join(str(path) for path in (UNPACKED / "usr/lib").glob("*-linux-gnu"))
    environment = {"PATH": f"{UNPACKED}/usr/bin:{os.environ.get('PATH', '')}", "LD_LIBRARY_PATH": libraries}
    return environment if _has_redis(environment["PATH"]) else None


def has_c_compiler() -> bool:
    """Return whether this machine can compile extensions for this Python, which takes a C compiler and header files."""
    return subprocess.run([ROOT / "deploy/has-compiler.sh", sys.executable], check=False).returncode == 0


def _has_redis(path: str) -> bool:
    return all(shutil.which(program, path=path) for program in _REDIS_PROGRAMS)


def _install_redis() -> None:
    quiet = {"DEBIAN_FRONTEND": "noninteractive", **os.environ}
    subprocess.run(["apt-get", "update", "-qq"], env=quiet, check=False)
    command = ["apt-get", "install", "-qq", "--no-install-recommends", *REDIS_PACKAGES]
    subprocess.run(command, env=quiet, check=False, stdout=subprocess.DEVNULL)


def _unpack_redis() -> None:
    if _has_redis(str(UNPACKED / "usr/bin")):
        return
    UNPACKED.mkdir(exist_ok=True)
    subprocess.run(["apt-get", "download", "-q", *REDIS_PACKAGES, *REDIS_LIBRARIES], cwd=UNPACKED, check=False)
    for package in UNPACKED.glob("*.deb"):
        subprocess.run(["dpkg", "-x", package, UNPACKED], check=False)
