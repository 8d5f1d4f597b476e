"""The commands of `trivet` that click parses.

Each command is imported when it is called, so that `trivet up` starts fast.
"""

import importlib
from collections.abc import Callable
from importlib.metadata import version
from typing import Any

import click

from trivet_wire.build import build_text

# Name: module and function, and the line in `trivet --help`.
_COMMANDS = {
    "up": ("trivet_deploy.cli.up:up", "Start a whole cluster, or its processes that have died."),
    "down": ("trivet_deploy.cli.status:down", "Stop a cluster that `trivet up` started."),
    "run": ("trivet_deploy.cli.run:run", "Run a command with servers that last only as long as it does."),
    "fault": ("trivet_deploy.cli.fault:fault", "Cause and heal faults inside `trivet run --faults`."),
    "status": ("trivet_deploy.cli.status:status", "Show the roles and states of a cluster's servers."),
    "list": ("trivet_deploy.cli.status:list_command", "Show the clusters on this machine."),
    "cli": ("trivet_deploy.cli.prompt:prompt", "Open a prompt that follows redirections."),
    "watch": ("trivet_deploy.cli.watch:watch", "Show the failovers of a cluster while they happen."),
    "top": ("trivet_deploy.cli.top:top", "Show what all servers of a cluster do, live."),
    "metrics": ("trivet_deploy.cli.metrics:metrics", "Serve metrics of a cluster for Prometheus, and a page."),
    "kill": ("trivet_deploy.cli.control:kill", "End a server at once, as in a crash."),
    "pause": ("trivet_deploy.cli.control:pause", "Stop a server without closing its connections."),
    "resume": ("trivet_deploy.cli.control:resume", "Let a paused server continue."),
    "restart": ("trivet_deploy.cli.control:restart", "Start a server that has died, or again."),
    "configure": ("trivet_deploy.cli.configure:configure", "Write the configuration files for one of three hosts."),
    "form": ("trivet_deploy.cli.form:form_command", "Form a cluster of running nodes on any hosts."),
    "cluster": ("trivet_deploy.cli.cluster:cluster", "Check a cluster, move slots, and add, replace or remove nodes."),
    "backup": ("trivet_deploy.cli.backup:backup", "Save all data of a cluster in a folder."),
    "restore": (
        "trivet_deploy.cli.backup:restore",
        "Write a backup, or the data of an earlier moment, into a cluster.",
    ),
    "demo": ("trivet_deploy.cli.drill:demo", "Kill a primary of a cluster under load and watch the failover."),
    "drill": ("trivet_deploy.cli.drill:drill", "Break servers on purpose, and see what an application notices."),
    "simulate": ("trivet_deploy.cli.simulate:simulate", "Break simulated clusters with faults from seeds."),
    "hotkeys": ("trivet_deploy.cli.hotkeys:hotkeys", "Show the most used keys of a node or cluster."),
    "rdb": ("trivet_deploy.cli.files:rdb", "Check a snapshot, and show its largest keys."),
    "aof": ("trivet_deploy.cli.files:aof", "Check an append-only file, and show its largest keys or history."),
    "bench": ("trivet_deploy.cli.bench:bench", "Compare the speed of a node with redis-server."),
}
# main() handles these. They are here for `trivet --help`.
_SERVERS = {
    "node": "Run a node: trivet node [FILE] [--OPTION VALUE ...], with the options of redis-server.",
    "sentinel": "Run a sentinel: trivet sentinel FILE [--OPTION VALUE ...], with the options of redis-sentinel.",
    "proxy": "Run a proxy that follows the primary of sentinels: trivet proxy [FILE] [--OPTION VALUE ...].",
}
# What other tools call these commands.
_MEANT = {"start": "up", "stop": "down"}


class _LazyGroup(click.Group):
    def list_commands(self, ctx: click.Context) -> list[str]:
        return [*_SERVERS, *_COMMANDS]

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name in _MEANT and not ctx.resilient_parsing:
            ctx.fail(f"No such command '{cmd_name}'. To {cmd_name} a cluster, run `trivet {_MEANT[cmd_name]}`.")
        if cmd_name not in _COMMANDS:
            return None
        module, _, attribute = _COMMANDS[cmd_name][0].partition(":")
        command: click.Command = getattr(importlib.import_module(module), attribute)
        return command

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except click.ClickException as error:
            from trivet_deploy.tables import printable_lines  # noqa: PLC0415 (rich is slow to import)

            # Errors quote keys, paths and the replies of servers.
            error.message = printable_lines(error.message)  # type: ignore[misc, unused-ignore]
            raise

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl([*_SERVERS.items(), *((name, line) for name, (_, line) in _COMMANDS.items())])


def _print_version(ctx: click.Context, _parameter: click.Parameter, wanted: bool) -> None:
    if wanted:
        from trivet_node.persistence.crc64 import slow_checksums_notice  # noqa: PLC0415 (most commands need no node)

        click.echo(f"trivet {version('trivet')} {build_text()}")
        if notice := slow_checksums_notice():
            click.echo(notice)
        ctx.exit()


_version_option: Callable[[click.Command], click.Command] = click.option(
    "--version", is_flag=True, is_eager=True, expose_value=False, callback=_print_version, help="Show the version."
)
trivet = _version_option(_LazyGroup("trivet", help="Trivet: a clustered, Redis-compatible key-value store."))
