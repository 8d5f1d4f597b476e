"""The commands of `trivet` that click parses.

Each command is imported when it is called, because imports are most of the time of a short command. So commands
share a module only if they need the same packages.
"""

import importlib
from collections.abc import Callable
from typing import Any

import click

from trivet_deploy.cli import refusal_on_windows

# For each task: the name of a command, its module and function in this package, and its line in `trivet --help`.
# The servers have no function, because main() starts them without click.
_TASKS: dict[str, list[tuple[str, str | None, str]]] = {
    "Try a cluster on this machine": [
        ("demo", "demo:demo", "Kill a primary of a cluster under load and watch the failover."),
        ("up", "up:up", "Start a whole cluster, or its processes that have died."),
        ("status", "status:status", "Show the roles and states of a cluster's servers."),
        ("cli", "prompt:prompt", "Open a prompt that follows redirections."),
        ("list", "listing:list_command", "Show the clusters on this machine."),
        ("down", "down:down", "Stop a cluster that `trivet up` started."),
    ],
    "Break that cluster by hand": [
        ("kill", "control:kill", "End a server at once, as in a crash."),
        ("pause", "control:pause", "Stop a server without closing its connections."),
        ("resume", "control:resume", "Let a paused server continue."),
        ("restart", "control:restart", "Restart a server, or start one that has died."),
    ],
    "Test your application": [
        ("run", "run:run", "Run a command with servers that last only as long as it does."),
        ("lint", "lint:lint", "List what a cluster would refuse in an application."),
        ("fault", "fault:fault", "Cause and heal faults inside `trivet run --faults`."),
        ("drill", "drill:drill", "Break servers on purpose, and see what an application notices."),
    ],
    "Run on your own hosts": [
        ("configure", "configure:configure", "Write the configuration files for one of three hosts."),
        ("node", None, "Run a node, with the file and options of redis-server."),
        ("sentinel", None, "Run a sentinel, with the file and options of redis-sentinel."),
        ("proxy", None, "Run a proxy: one address that follows the primary."),
        ("form", "form:form_command", "Form a cluster of running nodes on any hosts."),
        ("password", "password:password", "Set or change the password of all nodes and sentinels."),
        ("cluster", "cluster:cluster", "Check a cluster, call all nodes, move slots, add or remove nodes."),
    ],
    "Monitor": [
        ("top", "top:top", "Show what all servers of a cluster do, live."),
        ("watch", "watch:watch", "Show the failovers of a cluster while they happen."),
        ("metrics", "metrics:metrics", "Serve metrics of a cluster for Prometheus, and a page."),
        ("hotkeys", "hotkeys:hotkeys", "Show the most used keys of a node or cluster."),
    ],
    "Back up and undo": [
        ("backup", "backup:backup", "Save all data of a cluster in a directory."),
        ("restore", "backup:restore", "Write a backup, or the data of an earlier moment, into a cluster."),
        ("rdb", "files:rdb", "Check a snapshot, and show its largest keys."),
        ("aof", "files:aof", "Check an append-only file, and show its largest keys or history."),
    ],
    "Check Trivet itself": [
        ("simulate", "simulate:simulate", "Break simulated clusters with faults from seeds."),
        ("bench", "bench:bench", "Compare the speed of a node with redis-server."),
    ],
}
_FUNCTIONS = {name: function for commands in _TASKS.values() for name, function, _ in commands}
# What other tools call these commands.
_MEANT = {"start": "up", "stop": "down"}


def is_command(name: str) -> bool:
    return name in _FUNCTIONS


def load_command(name: str) -> click.Command | None:
    """Import a command. Return None if click has none of this name on this system."""
    if (function := _FUNCTIONS.get(name)) is None or refusal_on_windows(name):
        return None
    module, _, attribute = function.partition(":")
    command: click.Command = getattr(importlib.import_module(f"trivet_deploy.cli.{module}"), attribute)
    return command


class _LazyGroup(click.Group):
    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(_FUNCTIONS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name in _MEANT and not ctx.resilient_parsing:
            ctx.fail(f"No such command '{cmd_name}'. To {cmd_name} a cluster, run `trivet {_MEANT[cmd_name]}`.")
        return load_command(cmd_name)

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except click.ClickException as error:
            from trivet_deploy.tables import printable_lines  # noqa: PLC0415 (rich is slow to import)

            # Errors quote keys, paths and the replies of servers.
            error.message = printable_lines(error.message)  # type: ignore[misc, unused-ignore]
            raise

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, _FUNCTIONS))
        for task, commands in _TASKS.items():
            with formatter.section(task):
                formatter.write_dl([(name.ljust(width), line) for name, _, line in commands])


def _print_version(ctx: click.Context, _parameter: click.Parameter, wanted: bool) -> None:
    if wanted:
        from importlib.metadata import version  # noqa: PLC0415 (it is as slow to import as click)

        from trivet_node.persistence.crc64 import slow_checksums_notice  # noqa: PLC0415 (most commands need no node)
        from trivet_wire.build import build_text  # noqa: PLC0415 (it loads the largest library of a compiled build)

        click.echo(f"trivet {version('trivet')} {build_text()}")
        if notice := slow_checksums_notice():
            click.echo(notice)
        ctx.exit()


_version_option: Callable[[click.Command], click.Command] = click.option(
    "--version", is_flag=True, is_eager=True, expose_value=False, callback=_print_version, help="Show the version."
)
trivet = _version_option(_LazyGroup("trivet", help="Trivet: a clustered, Redis-compatible key-value store."))
