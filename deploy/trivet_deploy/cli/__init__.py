"""The `trivet` command. `group` lists its subcommands and their modules.

`trivet node`, `sentinel` and `proxy` pass all further arguments to the server. They do not import the packages of the
other commands (click, rich, docker), which would cost the server start-up time and memory.
"""

import gc
import io
import os
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from trivet_deploy.errors import NeedsUnix, require_unix

_OBJECTS_PER_COLLECTION = 50_000
# The commands that Windows lacks, by what to use instead.
_NOT_ON_WINDOWS = {
    "`trivet run`, Docker Compose or WSL": ("up", "down", "list", "node", "sentinel", "proxy"),
    "`trivet run --faults` with `trivet fault`, or WSL": ("drill",),
    "redis-cli or iredis with the address in REDIS_URL": ("cli",),
    "WSL or the container image": ("demo", "configure", "backup", "restore", "rdb", "aof", "simulate", "bench"),
}


def refusal_on_windows(command: str) -> str | None:
    """Return a line that says what to use instead, if this is Windows and it lacks the command."""
    for instead, commands in _NOT_ON_WINDOWS.items():
        if command in commands:
            try:
                require_unix(f"`trivet {command}`", instead)
            except NeedsUnix as error:
                return str(error)
    return None


def end_on_sigterm() -> None:
    """Linux drops a signal for a container's first process unless it has a handler, and a server gets its own late."""
    if os.getpid() == 1:
        signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))


@contextmanager
def _without_collections() -> Iterator[None]:
    """Imports make hardly any garbage, but the search for it would take a sixth of a server's start."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line `argv` (without the program's name) and return the exit status."""
    end_on_sigterm()
    arguments = list(sys.argv[1:] if argv is None else argv)
    if sys.platform == "win32":
        if arguments and (refusal := refusal_on_windows(arguments[0])):
            sys.stderr.write(f"Error: {refusal}\n")
            return 1
        # A pipe or a file has a code page such as cp1252, and keys can contain any character.
        if isinstance(sys.stdout, io.TextIOWrapper):
            sys.stdout.reconfigure(errors="backslashreplace")
    if arguments[:1] == ["node"]:
        with _without_collections():
            from trivet_node.__main__ import main as node  # noqa: PLC0415 (see above)

        return node(arguments[1:])
    if arguments[:1] == ["sentinel"]:
        with _without_collections():
            from trivet_sentinel.system.process import main as sentinel  # noqa: PLC0415

        return sentinel(arguments[1:])
    if arguments[:1] == ["proxy"]:
        with _without_collections():
            from trivet_proxy.system.process import main as proxy  # noqa: PLC0415

        return proxy(arguments[1:])
    if any(argument.startswith("--password") for argument in arguments):
        from trivet_wire.process.title import hide_password  # noqa: PLC0415

        # The next import takes time, and ps shows the password until then.
        hide_password(arguments)
    with _without_collections():
        from trivet_deploy.cli.group import load_command, trivet  # noqa: PLC0415

        load_command(arguments[0] if arguments else "")
        # Otherwise each full collection would visit all modules, and so would those at the exit.
        gc.freeze()
    if arguments[:1] in (["backup"], ["restore"]):
        # Otherwise each batch of keys would cause collections.
        gc.set_threshold(_OBJECTS_PER_COLLECTION)
    trivet(arguments, prog_name="trivet")
    return 0
