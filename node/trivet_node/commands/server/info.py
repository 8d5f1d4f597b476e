"""INFO. server/info/ writes the sections of INFO. (Redis: group "server".)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import LOADING, STALE, Command
from trivet_node.server.info.sections import info_text
from trivet_node.server.state import Server


def info(server: Server, client: Client, arguments: list[bytes]) -> None:
    """INFO [section [section ...]]."""
    names = [argument.decode(errors="replace").lower() for argument in arguments[1:]]
    client.reply.verbatim(info_text(server, names).encode(errors="surrogateescape"))


COMMANDS: Final[tuple[Command, ...]] = (Command("info", -1, info, LOADING | STALE, "dangerous"),)
