"""FT.HYBRID. search/hybrid/ does its work, and is loaded at first use."""

from typing import Any, Final

from trivet_node.clients.client import Client
from trivet_node.command import FINDS_KEYS, READONLY, Command
from trivet_node.commands.search.queries import run_query, write_result
from trivet_node.server.search.waiting import turns_of
from trivet_node.server.state import Server
from trivet_wire.units import US_PER_MS


def hybrid(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.HYBRID index SEARCH query [option ...] VSIM field vector [step or option ...]."""
    clock = server.stopwatch.clock
    turns = turns_of(server, client)
    begin_us = int(clock.lap_us()) if turns is None else turns.begin_us

    def finish(request: Any, result: Any) -> None:
        write_result(client, request, result)
        client.reply.double((int(clock.lap_us()) - begin_us) / US_PER_MS)

    run_query(server, client, [b"FT.HYBRID", *arguments[1:]], finish)


COMMANDS: Final[tuple[Command, ...]] = (Command("ft.hybrid", -7, hybrid, READONLY | FINDS_KEYS, "read search"),)
