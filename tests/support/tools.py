"""Other programs that tests need. Missing ones are downloaded from Debian or conda-forge."""

import functools
import os
import re
import shlex
import shutil
import subprocess
import sys
import tomllib
from contextlib import suppress
from pathlib import Path
from typing import IO, Never

ROOT = Path(__file__).resolve().parents[2]
# This directory is next to the virtual environments. git ignores it.
UNPACKED = ROOT / ".venv-redis"
# Tests compare texts, tables and bytes with exactly this version, which Debian 12 and Ubuntu 24.04 have.
COMPARED_REDIS = "7.0"
REDIS_PROGRAMS = ("redis-server", "redis-cli", "redis-benchmark", "redis-check-rdb", "redis-check-aof")
# Their dependencies that a minimal Debian or Ubuntu may lack.
_REDIS_LIBRARIES = ("libjemalloc2", "liblzf1", "libatomic1")
# During a test, PATH has only the programs that the test has declared: see programs.py.
MACHINE_PATH = os.environ.get("PATH", os.defpath)
# False during a quick test.
may_download = True
# All checkouts of a user share the programs from conda-forge.
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "trivet-tests"
# The package, which has the name of its program, and the version.
NEWER_SERVERS = {"valkey": ("valkey-server", "9.1"), "redis-8": ("redis-server", "8.8")}
# The version that Trivet reports.
REPORTED_REDIS = ("redis-server", "7.4")
# It is built for old systems, so it lacks some calls of Linux.
OTHER_PYTHON = ("python", "3.14")
ETCD = ("etcd", "3.4")
KUBERNETES_PACKAGES = (("kubernetes", "1.34"), ETCD, ("coredns", "1.8"))
KUBECTL = ("kubernetes-client", "1.34")
# Debian 12 has only version 1.
NEWER_COMPOSE = ("docker-compose", "5")
COMPOSE_2 = ("docker-compose", "2.40")
# actionlint checks the workflows, and calls shellcheck for their commands.
WORKFLOW_CHECKERS = (("actionlint", "1.7"), ("shellcheck", "0.11"))
_DOWNLOAD_SECONDS = 100


def wait_for_lock(file: IO[str]) -> None:
    """Lock a file until it is closed. On Windows, tests install nothing, and so need no lock."""
    if sys.platform != "win32":
        import fcntl  # noqa: PLC0415

        fcntl.flock(file, fcntl.LOCK_EX)


def newer_server(name: str) -> Path:
    """Return the server program of "valkey" or "redis-8". Skips the test if it cannot be installed."""
    return conda_program(*NEWER_SERVERS[name])


def conda_program(package: str, version: str, *, platform: str = "") -> Path:
    """Return the program that has the name of a package of conda-forge. Skips the test if it cannot be installed."""
    check_download()
    program = install_from_conda(package, version, platform)
    if program is None:
        give_up(f"needs {package} {version}: micromamba is missing, or could not install it")
    return program


@functools.cache
def install_from_conda(package: str, version: str, platform: str = "") -> Path | None:
    """Install a package of conda-forge, unless the cache has it. Return the program of its name, or None.

    `platform` names another kind of machine than this one, such as "linux-aarch64".
    """
    prefix = CACHE / "-".join(filter(None, [package, version, platform]))
    complete = prefix / "complete"
    try:
        CACHE.mkdir(parents=True, exist_ok=True)
        with (CACHE / f"{prefix.name}.lock").open("w") as lock:
            wait_for_lock(lock)
            if not complete.exists():
                shutil.rmtree(prefix, ignore_errors=True)
                create_conda_prefix(prefix, package, version, platform)
                complete.touch()
    except (OSError, subprocess.SubprocessError):
        return None
    return prefix / "bin" / package


def create_conda_prefix(prefix: Path, package: str, version: str, platform: str = "") -> None:
    create = ["micromamba", "create", "--yes", "--quiet", "--override-channels", "--channel=conda-forge"]
    command = [*create, f"--prefix={prefix}", *([f"--platform={platform}"] if platform else []), f"{package}={version}"]
    subprocess.run(command, env=machine_environment(), check=True, timeout=_DOWNLOAD_SECONDS)


def install_extra_apart(extra: str) -> Path:
    """Return a directory in the cache with the packages of an extra that conflicts with the tests' environment."""
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    return install_apart(*extras[extra])


def install_apart(*packages: str) -> Path:
    """Return a directory in the cache with these packages and all that they need, for PYTHONPATH."""
    check_download()
    target = CACHE / re.sub(r"[^\w.]+", "-", " ".join([sys.implementation.cache_tag, *packages]))
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{target.name}.lock").open("w") as lock:
        wait_for_lock(lock)
        if not (target / "complete").exists():
            shutil.rmtree(target, ignore_errors=True)
            command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--no-warn-conflicts"]
            done = subprocess.run([*command, "--target", target, *packages], env=machine_environment(), check=False)
            if done.returncode != 0:
                give_up(f"needs {', '.join(packages)}, which pip could not install")
            (target / "complete").touch()
    return target


def which(program: str) -> str | None:
    """Return the path of a program, even if the running test has not declared it. Tests on Windows use none."""
    if sys.platform == "win32":
        return None
    path = shutil.which(program, path=f"{UNPACKED}/bin:{MACHINE_PATH}")
    return path and os.path.abspath(path)


def machine_environment() -> dict[str, str]:
    """Return the environment for an installer, which may run any program of the machine."""
    return os.environ | {"PATH": MACHINE_PATH}


def give_up(reason: str) -> Never:
    """Skip the running test, because this machine lacks something. In CI on Linux, fail instead."""
    import pytest  # noqa: PLC0415 (tests/run.py imports this module before pytest is installed)

    (pytest.fail if os.environ.get("CI") == "true" and sys.platform == "linux" else pytest.skip)(reason)


def check_download() -> None:
    if sys.platform == "win32":
        give_up("needs programs for Linux or macOS")
    assert may_download, "`make test` installs nothing outside the clone, so this test needs the marker `long`"


@functools.cache
def has_c_compiler() -> bool:
    """Return whether this machine can compile extensions for this Python, which takes a C compiler and header files."""
    command = [ROOT / "deploy/has-compiler.sh", sys.executable]
    return subprocess.run(command, env=machine_environment(), check=False).returncode == 0


@functools.cache
def redis_problem() -> str | None:
    """Return why the tests cannot use this machine's Redis, or None."""
    if (server := which("redis-server")) and (version := _version_of(server)) != f"Redis {COMPARED_REDIS}":
        return f"redis-server is {version}"
    return next((f"{name} is not installed" for name in REDIS_PROGRAMS if which(name) is None), None)


def unpack_redis() -> None:
    """Put Redis into the clone, if apt has the right version. An installation would replace the user's own server."""
    if not unpack_from_apt(UNPACKED, [f"redis-tools=5:{COMPARED_REDIS}.*", *_REDIS_LIBRARIES]):
        return
    # The name under which this program is called decides what it does.
    shutil.copy(UNPACKED / "usr/bin/redis-check-rdb", UNPACKED / "usr/bin/redis-server")
    libraries = shlex.quote(":".join(str(path) for path in UNPACKED.glob("usr/lib/*-linux-*")))
    (UNPACKED / "bin").mkdir(exist_ok=True)
    for name in REDIS_PROGRAMS:
        script, program = UNPACKED / "bin" / name, shlex.quote(str(UNPACKED / "usr/bin" / name))
        script.write_text(f'#!/bin/sh\nLD_LIBRARY_PATH={libraries} exec {program} "$@"\n')
        script.chmod(0o755)
    redis_problem.cache_clear()


def unpack_from_apt(directory: Path, *choices: list[str]) -> bool:
    """Unpack the first list of packages that apt can download. Return False if there is none.

    This needs no root, and changes nothing outside the directory: apt gets lists of its own, and runs no hooks.
    """

    def run(*command: str | Path) -> bool:
        options = {"cwd": directory, "env": machine_environment(), "capture_output": True}
        return subprocess.run(command, **options, timeout=_DOWNLOAD_SECONDS, check=False).returncode == 0

    if which("apt-get") is None:
        return False
    apt = ["apt-get", "-c", "apt.conf", "-o", f"Dir::State::Lists={directory}/lists", "-o", f"Dir::Cache={directory}"]
    with suppress(OSError, subprocess.SubprocessError):
        (directory / "lists/partial").mkdir(parents=True, exist_ok=True)
        (directory / "apt.conf").write_text('#clear APT::Update;\nAcquire::Retries "0";\n')
        run(*apt, "update")
        if any(run(*apt, "download", *packages) for packages in choices):
            return all(run("dpkg", "-x", package, directory) for package in sorted(directory.glob("*.deb")))
    return False


def _version_of(server: str) -> str:
    with suppress(OSError, subprocess.SubprocessError):
        printed = subprocess.check_output([server, "--version"], env=machine_environment(), text=True, timeout=60)
        if found := re.match(r"(\w+).* v=(\d+\.\d+)", printed):
            return f"{found[1]} {found[2]}"
    return "an unknown program"
