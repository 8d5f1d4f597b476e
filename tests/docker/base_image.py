"""The base image of the Dockerfile, or a stand-in on a machine that cannot pull it."""

import os
import re
import shutil
import ssl
import subprocess
from pathlib import Path

from tests.support.tools import MACHINE_PATH, ROOT, give_up

OFFICIAL, PYTHON, DEBIAN = re.search(
    r"ARG BASE=(python:(.+)-slim-(\w+))", (ROOT / "deploy/image/Dockerfile").read_text()
).groups()
_MINIMAL = f"trivet-base:{DEBIAN}"
_STAND_IN = f"trivet-test-python:{PYTHON}-{DEBIAN}"
# Like the official image, it has Python with headers and pip in /usr/local, and no bytecode, compiler, Redis or
# Debian's Python. It trusts the certificates of this machine, which may reach PyPI only through a mirror.
_DOCKERFILE = f"""
FROM {_MINIMAL}
COPY python /usr/local
COPY trusted.crt /etc/
ENV PIP_CERT=/etc/trusted.crt
RUN dpkg --purge $(dpkg-query -Wf '${{Package}}\\n' | grep -E 'python|redis|jemalloc|liblzf|libatomic') \\
    && ldconfig && ln -s python{PYTHON} /usr/local/bin/python3 && python3 -m ensurepip \\
    && find /usr/local -name "*.pyc" -delete
"""


def base_image(directory: Path) -> str:
    """Return the name of an image that Docker has. The variable TRIVET_BASE can choose it."""
    if chosen := os.environ.get("TRIVET_BASE"):
        return chosen
    return OFFICIAL if _succeeds("pull", OFFICIAL) else stand_in(directory)


def stand_in(directory: Path) -> str:
    prefix = _python_from_source()
    if not _succeeds("image", "inspect", _MINIMAL):
        subprocess.run([ROOT / "deploy/image/make-base.sh", _MINIMAL], check=True)
    left_out = shutil.ignore_patterns("site-packages", "test", "__pycache__", "*.a")
    for name in ("lib", "include"):
        shutil.copytree(prefix / name, directory / "python" / name, symlinks=True, ignore=left_out)
    (directory / "python/bin").mkdir()
    shutil.copy(prefix / f"bin/python{PYTHON}", directory / "python/bin")
    shutil.copy(ssl.get_default_verify_paths().cafile, directory / "trusted.crt")
    (directory / "Dockerfile").write_text(_DOCKERFILE)
    subprocess.run(["docker", "build", "--quiet", "--force-rm", "--tag", _STAND_IN, directory], check=True)
    return _STAND_IN


def _python_from_source() -> Path:
    """Return the prefix of a Python that is not the system's. Debian's has other paths and compiler options."""
    for directory in MACHINE_PATH.split(os.pathsep):
        if program := shutil.which(f"python{PYTHON}", path=directory):
            command = [program, "-c", "import sys; print(sys.base_prefix, end='')"]
            prefix = subprocess.run(command, capture_output=True, text=True, check=False).stdout
            if prefix not in ("", "/usr"):
                return Path(prefix)
    return give_up(f"needs the image {OFFICIAL}, or a Python {PYTHON} that is built from source, as by pyenv")


def _succeeds(*arguments: str) -> bool:
    return subprocess.run(["docker", *arguments], capture_output=True, check=False).returncode == 0
