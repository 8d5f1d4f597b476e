"""Prints what a compiled wheel depends on: the kind of Python that runs this, and a checksum of the sources."""

import hashlib
import sys
import sysconfig
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def sources() -> list[Path]:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    directories = settings["tool"]["setuptools"]["packages"]["find"]["where"]
    found = (path for directory in directories for path in ROOT.glob(f"{directory}/trivet_*/**/*"))
    files = sorted(path for path in found if path.is_file() and "__pycache__" not in path.parts)
    return [*files, ROOT / "pyproject.toml", ROOT / "setup.py"]


checksum = hashlib.sha256()
for source in sources():
    content = source.read_bytes()
    checksum.update(f"{source.relative_to(ROOT)} {len(content)} ".encode() + content)
# For example, cpython-311-x86_64-linux-gnu.
sys.stdout.write(f"{sysconfig.get_config_var('EXT_SUFFIX').split('.')[1]} {checksum.hexdigest()}\n")
