"""Trivet for 64-bit ARM on an x86 machine. A cross compiler builds it, and QEMU runs it with conda-forge's Python."""

import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path

import crcmod

from tests.support import tools

COMPILER, EMULATOR = "aarch64-linux-gnu-gcc", "qemu-aarch64"
# The C library that comes with Debian's cross compiler.
_LIBRARIES = "/usr/aarch64-linux-gnu"
# mypyc writes C for the version of Python that runs it.
_VERSION = sysconfig.get_python_version()
_SETTINGS = tomllib.loads((tools.ROOT / "pyproject.toml").read_text())


def install(directory: Path) -> list[str]:
    """Compile and install Trivet, which takes about ten minutes of CPU. Return the command of a Python that has it."""
    python = tools.conda_program("python", _VERSION, platform="linux-aarch64")
    packages = directory / "packages"
    _install_dependencies(packages)
    _compile(directory / "source", packages, python.parents[1] / f"include/python{_VERSION}")
    variables = ["-E", f"PYTHONPATH={packages}", "-U", "PYTHONDONTWRITEBYTECODE", "-U", "LD_LIBRARY_PATH"]
    emulator = shlex.join([tools.which(EMULATOR), "-L", _LIBRARIES, *variables])
    # A node starts sys.executable for its snapshots, and this machine cannot start a program for ARM. With -0, Python
    # takes the script for its executable, and pyvenv.cfg leads it to its library.
    script = directory / "python"
    script.write_text(f'#!/bin/sh\nexec {emulator} -0 "$0" {shlex.quote(str(python))} "$@"\n')
    script.chmod(0o755)
    (directory / "pyvenv.cfg").write_text(f"home = {python.parent}\ninclude-system-site-packages = false\n")
    return [str(script)]


def _install_dependencies(packages: Path) -> None:
    wanted = _SETTINGS["tool"]["trivet"]["dependencies"] + _SETTINGS["project"]["optional-dependencies"]["bounds"]
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--only-binary=:all:", f"--target={packages}"]
    platforms = ["--platform=manylinux2014_aarch64", "--platform=manylinux_2_28_aarch64"]
    # crcmod has no wheels, and also works without its extension.
    subprocess.run([*pip, *platforms, *(each for each in wanted if not each.startswith("crcmod"))], check=True)
    shutil.copytree(Path(crcmod.__file__).parent, packages / "crcmod", ignore=shutil.ignore_patterns("*.so"))


def _compile(source: Path, packages: Path, headers: Path) -> None:
    ignored = [line.rstrip("/") for line in (tools.ROOT / ".gitignore").read_text().split()]
    shutil.copytree(tools.ROOT, source, ignore=shutil.ignore_patterns(".git", *ignored))
    variables = {
        "PYTHONPATH": str(tools.install_apart(*_SETTINGS["build-system"]["requires"])),
        "TRIVET_COMPILED": "1",
        "TRIVET_TUNED": "0",
        "CC": COMPILER,
        "LDSHARED": f"{COMPILER} -shared",
        # These replace the options of this machine's Python, which may be for x86.
        "CFLAGS": f"-O3 -DNDEBUG -fwrapv -I{headers}",
        "SETUPTOOLS_EXT_SUFFIX": sysconfig.get_config_var("EXT_SUFFIX").replace("x86_64", "aarch64"),
    }
    steps = ["egg_info", "build_py", f"--build-lib={packages}", "build_ext", f"--build-lib={packages}"]
    command = [sys.executable, "setup.py", "--quiet", *steps]
    subprocess.run(command, cwd=source, env=os.environ | variables, check=True)
    shutil.copytree(source / "trivet.egg-info", packages / "trivet.egg-info")
