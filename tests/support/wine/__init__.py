"""A Python for Windows under Wine, with this checkout and the packages of its tests in a virtual environment.

To use it by hand, run `python -m tests.support.wine` with the arguments of Python, such as `-m pytest tests/client`.
"""

import contextlib
import importlib.metadata
import shutil
import subprocess
import sys
import tomllib
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import crcmod

from tests.support import tools

# Before 3.13, the clocks of Python have coarse steps on Windows.
_PYTHON: Final = "3.12"
_SETTINGS: Final = tomllib.loads((tools.ROOT / "pyproject.toml").read_text(encoding="utf-8"))
# With these parts, Wine would download add-ons, write into the user's menus, and ask a driver in each stat().
_SWITCHED_OFF: Final = "mscoree,mshtml,winemenubuilder.exe,winedbg.exe,mountmgr.sys,winebus.sys,wineusb.sys"
_HOME: Final = tools.ROOT / ".venv-windows"
_VENV: Final = _HOME / "with space"


@contextlib.contextmanager
def windows_python(*arguments: str) -> Iterator[subprocess.Popen[str]]:
    """Start it in the current directory. Its errors are in `stdout`, too. The first call installs it."""
    _HOME.mkdir(exist_ok=True)
    with (_HOME / "lock").open("w") as lock:
        tools.wait_for_lock(lock)
        _install()
    with _start(_VENV / "Scripts/python.exe", *arguments) as process:
        try:
            yield process
        finally:
            process.kill()


def _start(*command: str | Path) -> subprocess.Popen[str]:
    inherited = tools.machine_environment().items()
    variables = {name: value for name, value in inherited if not name.startswith(("PYTEST_", "PYTHON"))}
    variables |= {"WINEPREFIX": str(_HOME / "wine"), "WINEDLLOVERRIDES": f"{_SWITCHED_OFF}="}
    variables |= {"WINEDEBUG": "-all", "DISPLAY": "", "LC_ALL": "C.UTF-8"}
    # The first program starts the services of Wine, which would keep its pipes open until the last program has ended.
    silent = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
    subprocess.run(["wine", "cmd", "/c", "exit"], env=variables, check=True, **silent)
    # Under Wine, Python refuses files of Linux as its standard streams.
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.Popen(["wine", *command], env=variables, errors="replace", **pipes)


def _run(*command: str | Path) -> None:
    with _start(*command) as process:
        output, _ = process.communicate()
    assert process.returncode == 0, output


def _windows_path(path: Path) -> str:
    return f"Z:{path}".replace("/", "\\")


def _requirements(extra: str) -> Iterator[str]:
    for each in _SETTINGS["project"]["optional-dependencies"][extra]:
        if each.startswith("trivet["):
            for included in each.removeprefix("trivet[").removesuffix("]").split(","):
                yield from _requirements(included)
        else:
            yield each


def _install() -> None:
    python = tools.conda_program("python", _PYTHON, platform="win-64").parents[1] / "python.exe"
    complete = _VENV / f"complete-{zlib.crc32(repr((_SETTINGS['project'], _SETTINGS['tool']['trivet'])).encode()):x}"
    packages = _VENV / "Lib/site-packages"
    if not complete.exists():
        shutil.rmtree(_VENV, ignore_errors=True)
        _run("winecfg", "-v", "win10")
        _run(python, "-m", "venv", "--without-pip", _windows_path(_VENV))
        wanted = [*_SETTINGS["tool"]["trivet"]["dependencies"], *_requirements("windows-test")]
        # Later versions need bcryptprimitives.dll and crealf(), which Wine 8 lacks.
        wanted += ["cryptography<42.0.6", "numpy<2.1"]
        # Unlike pip, uv chooses dependencies for another system. crcmod has no wheels, and works without its extension.
        uv = [sys.executable, "-m", "uv", "pip", "install", "--quiet", "--only-binary=:all:", f"--target={packages}"]
        uv += ["--python-platform=windows", f"--python-version={_PYTHON}"]
        subprocess.run(
            [*uv, *(each for each in wanted if not each.startswith("crcmod"))],
            env=tools.machine_environment(),
            check=True,
        )
        shutil.copytree(Path(crcmod.__file__).parent, packages / "crcmod", ignore=shutil.ignore_patterns("*.so"))
        _link_checkout(packages)
        complete.touch()


def _link_checkout(packages: Path) -> None:
    """Do what an editable installation does."""
    installed = importlib.metadata.distribution("trivet")
    (metadata := packages / f"trivet-{installed.version}.dist-info").mkdir()
    (metadata / "METADATA").write_text(f"Metadata-Version: 2.1\nName: trivet\nVersion: {installed.version}\n")
    (metadata / "entry_points.txt").write_text(installed.read_text("entry_points.txt"))
    sources = [tools.ROOT / each for each in _SETTINGS["tool"]["setuptools"]["packages"]["find"]["where"]]
    lines = [*map(_windows_path, [*sources, Path(__file__).parent]), "import wine_workarounds"]
    (packages / "trivet.pth").write_text("\n".join(lines), encoding="utf-8")
