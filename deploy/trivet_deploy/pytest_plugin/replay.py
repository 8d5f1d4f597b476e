"""The command that replays a run, and whether it really does so in a new process."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import pytest

from trivet_deploy.pytest_plugin.hints import FIRST_ENVIRONMENT

NOT_TRIED: Final = "This replay has not been tried in a new process."
# In the new process, it names the file for the result.
_RESULT_VARIABLE: Final = "TRIVET_REPLAY_RESULT"
# The options of pytest and of common plugins that can decide how a test runs. Each has a value.
_KEPT: Final = ("-p", "-c", "-o", "-W", "--override-ini", "--rootdir", "--import-mode", "--asyncio-mode", "--ds")


class NotTried(Exception):
    """The new process has not run the test. The text says why."""


def replay_command(item: pytest.Item, seed_options: Sequence[str]) -> list[str]:
    """Return a command for the directory in which the user has started pytest."""
    config = item.config
    _, separator, name = str(item.nodeid).partition("::")
    test = f"{os.path.relpath(item.path, config.invocation_params.dir)}{separator}{name}"
    words = [*(["python", "-m"] if _is_module(config) else []), "pytest", test, *_kept_options(config)]
    for name in ("server", "primaries", "replicas", "down-after-ms"):
        if (value := config.getoption(f"--trivet-{name}")) is not None:
            words.append(f"--trivet-{name}={value}")
    words += [f"--trivet-at={address}" for address in config.getoption("trivet_at", None) or ()]
    flags = ("--trivet-sync", "--trivet-proxy", "--trivet-endpoint", "--trivet-real-clock", "--trivet-allow-taken")
    words += [flag for flag in flags if config.getoption(flag)]
    return [*words, *seed_options]


def _is_module(config: pytest.Config) -> bool:
    """Return whether the user has typed `python -m pytest`, which lets tests import from the current directory."""
    arguments = getattr(config, "workerinput", {}).get("mainargv", sys.argv)
    return Path(arguments[0]).parts[-2:] == ("pytest", "__main__.py")


def _kept_options(config: pytest.Config) -> Iterator[str]:
    """Yield the options of this session that are in `_KEPT`, or that the project's conftest.py has added."""
    takes_value = dict.fromkeys(_KEPT, True)
    parser: Any = getattr(config, "_parser", None)
    for option in getattr(getattr(parser, "_anonymous", None), "options", ()):
        is_flag = option.attrs().get("nargs") == 0 or option.attrs().get("action", "store") not in ("store", "append")
        takes_value |= dict.fromkeys(option.names(), not is_flag)
    arguments = iter(map(str, config.invocation_params.args))
    for argument in arguments:
        if takes_value.get(argument):
            yield from (argument, next(arguments, ""))
        elif argument.partition("=")[0] in takes_value or argument[:2] in _KEPT:
            yield argument


def result_file() -> Path | None:
    """Return where to write the failure, if this process was started by failure_in_new_process()."""
    path = os.environ.pop(_RESULT_VARIABLE, None)
    return None if path is None else Path(path)


def failure_in_new_process(config: pytest.Config, command: Sequence[str], timeout_s: float) -> str:
    """Run a command of replay_command(), and return what it has written to result_file(). Raises NotTried."""
    with tempfile.TemporaryDirectory(prefix="trivet-replay-") as folder:
        result = Path(folder, "result")
        # The project's default options must not let the process disturb the files of this session.
        options = ["-q", f"--basetemp={folder}/tmp"]
        options += ["-o", f"cache_dir={folder}/cache"] if hasattr(config, "cache") else []
        options += ["-n0"] if hasattr(config.option, "numprocesses") else []
        options += ["--no-cov"] if hasattr(config.option, "no_cov") else []
        environment = {name: value for name, value in FIRST_ENVIRONMENT.items() if not name.startswith("PYTEST_XDIST_")}
        # A pipe would stay open for as long as a child of the process lives.
        with Path(folder, "output").open("w+", errors="replace") as output:
            try:
                subprocess.run(
                    [sys.executable, *(command[1:] if _is_module(config) else ["-P", "-m", *command]), *options],
                    cwd=config.invocation_params.dir,
                    env={**environment, _RESULT_VARIABLE: str(result)},
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    timeout=timeout_s,
                    check=False,
                )
                output.seek(0)
                reason = f"it ended with {(output.read().strip().splitlines() or [''])[-1]!r}"
            except (OSError, subprocess.TimeoutExpired) as error:
                reason = str(error) if isinstance(error, OSError) else f"it took over {timeout_s:.0f} s"
        if not result.exists():
            raise NotTried(reason)
        return result.read_text()
