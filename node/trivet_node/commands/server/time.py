"""TIME. The scripts of rate limiters call it for every request, so it is compiled. (Redis: group "server".)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import FAST, LOADING, STALE, Command
from trivet_node.server.state import Server
from trivet_wire.units import US_PER_S


def time(server: Server, client: Client, arguments: list[bytes]) -> None:
    """TIME."""
    microseconds = int(server.stopwatch.clock.now_us())
    client.reply.bulk_array([b"%d" % (microseconds // US_PER_S), b"%d" % (microseconds % US_PER_S)])


COMMANDS: Final[tuple[Command, ...]] = (Command("time", 1, time, LOADING | STALE | FAST),)
