"""INFO. server/info/ writes the sections of INFO. (Redis: group "server".)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import LOADING, STALE, Command
from trivet_node.server.info.sections import info_text
from trivet_node.server.state import Server


def info(server: Server, client: Client, arguments: list[bytes]) -> None:
    """INFO [section [section ...]]."""
    names = [argument.decode(errors="replace").lower() for argument in arguments[1:]]
    text = info_text(server, names)
    if client.is_sentinel():
        # A sentinel of release 0.7 must not learn the last write: see server/replication/witnesses.py.
        text = text.replace("\nlast_write_offset:", "\nwritten_offset:")
    client.reply.verbatim(text.encode(errors="surrogateescape"))


COMMANDS: Final[tuple[Command, ...]] = (Command("info", -1, info, LOADING | STALE, "dangerous"),)
