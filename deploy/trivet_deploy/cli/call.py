"""`trivet cluster call`: sends one command to all nodes.

It logs in at all nodes before it sends the command to any, because the command may change the password. It never
repeats the command.
"""

import os
from collections.abc import Iterator, Sequence
from typing import Any, Final

import attrs
import click
import trio

from trivet_client import Options
from trivet_deploy.admin.monitoring.servers import find_nodes
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, ConnectionPool, ServerConnection, describe
from trivet_deploy.admin.queries.sampling import ask_info
from trivet_deploy.cli.connecting import address_of, client_options, connection_options
from trivet_deploy.cli.monitor_options import Target, behind_proxy, target_at
from trivet_deploy.tables import echo, key_text
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply, Reply

_LOGIN_TIMEOUT_S: Final = 5.0
_REPLY_TIMEOUT_S: Final = 60.0


@attrs.frozen
class _Outcome:
    lines: Sequence[str]
    has_failed: bool = True


@click.command("call", context_settings={"allow_interspersed_args": False})
@connection_options
@click.argument("server", metavar="HOST:PORT")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED, metavar="COMMAND [ARGUMENT]...")
def call(*, server: str, command: tuple[str, ...], **connection: Any) -> None:
    """Send a command to all primaries and replicas, and print their replies.

    HOST:PORT is any node, also without cluster mode. Put options before it: all words behind it are sent as they are.
    The exit status is 1 if a node was not reached, has replied with an error, or has not replied within a minute.
    The other nodes have then run the command.
    """
    if command[0].startswith("-"):
        raise click.UsageError(f"{command[0]} is no command: put options before HOST:PORT")
    target = behind_proxy(target_at(address_of(server), client_options(**connection)))
    outcomes = trio.run(_call_all, target, [os.fsencode(word) for word in command])
    for address, outcome in sorted(outcomes.items()):
        echo(f"{address}:" + (" " if len(outcome.lines) == 1 else "\n  ") + "\n  ".join(outcome.lines))
    if failed := [str(address) for address, outcome in sorted(outcomes.items()) if outcome.has_failed]:
        raise click.ClickException(f"no success on {len(failed)} of {len(outcomes)} nodes: {', '.join(failed)}")


async def _call_all(target: Target, request: Sequence[bytes]) -> dict[Address, _Outcome]:
    """Raises ClickException if the nodes cannot be found."""
    options = attrs.evolve(target.options, protocol=2)
    outcomes: dict[Address, _Outcome] = {}
    # By run ID, because a node can be known under two addresses.
    reached: dict[str, ServerConnection] = {}

    async def log_in(node: ServerConnection) -> None:
        try:
            with trio.fail_after(_LOGIN_TIMEOUT_S):
                reached[(await ask_info(node, "server")).info.get("run_id", node.name)] = node
        except SERVER_ERRORS as error:
            outcomes[node.address] = _Outcome([f"not reached: {describe(error)}"])

    async def send(node: ServerConnection) -> None:
        try:
            outcomes[node.address] = _Outcome(list(_lines(await node.call(*request))), has_failed=False)
        except ErrorReply as error:
            outcomes[node.address] = _Outcome(list(_lines(error)))
        except SERVER_ERRORS as error:
            outcomes[node.address] = _Outcome([f"no reply, but the command may have run: {describe(error)}"])

    nodes = await _nodes_of(target.entries[0], options, target.entries[1:])
    async with ConnectionPool(options, _REPLY_TIMEOUT_S) as pool:
        async with trio.open_nursery() as nursery:
            for address in nodes:
                nursery.start_soon(log_in, pool.get(address))
        async with trio.open_nursery() as nursery:
            for node in reached.values():
                nursery.start_soon(send, node)
    return outcomes


async def _nodes_of(entry: Address, options: Options, sentinels: Sequence[Address]) -> list[Address]:
    try:
        nodes = await find_nodes(entry, options, sentinels)
    except SERVER_ERRORS as error:
        raise click.ClickException(f"nothing was sent: {entry}: {describe(error)}") from error
    if nodes is None:
        # It may also watch other systems, which must not get the command.
        raise click.ClickException(f"{entry} is a sentinel; give the address of a node")
    return nodes


def _lines(reply: Reply) -> Iterator[str]:
    """Yield at least one line. The elements of an inner array are indented."""
    if isinstance(reply, list) and reply:
        for element in reply:
            yield from (f"  {line}" if isinstance(element, list) else line for line in _lines(element))
    elif isinstance(reply, list):
        yield "(empty array)"
    elif isinstance(reply, bytes):
        yield from [key_text(line) for line in reply.splitlines()] or ['""']
    elif isinstance(reply, ErrorReply):
        yield f"(error) {reply}"
    else:
        yield "(nil)" if reply is None else str(reply)
