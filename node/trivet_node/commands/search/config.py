"""FT.CONFIG, the older way to the settings whose names begin with `search-`."""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import ADMIN, LOADING, NOSCRIPT, STALE, Command, CommandError, container
from trivet_node.commands.documentation import help_
from trivet_node.commands.server import config
from trivet_node.config.settings import SETTINGS
from trivet_node.server.state import Server
from trivet_wire.replies import RESP2

_SETTINGS: Final[dict[bytes, str]] = {b"DEFAULT_DIALECT": "search-default-dialect", b"TIMEOUT": "search-timeout"}
_SHOWN_BYTES: Final = 128


def get(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.CONFIG GET option, or `*` for all."""
    options = [option for option in _SETTINGS if arguments[2].upper() in (option, b"*")]
    reply = client.reply
    if reply.protocol == RESP2:
        reply.array(len(options))
    else:
        reply.map(len(options))
    for option in options:
        if reply.protocol == RESP2:
            reply.array(2)
        reply.bulk(option)
        reply.bulk(b"%d" % getattr(server.config, SETTINGS[_SETTINGS[option]].attribute))


def set_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.CONFIG SET option value."""
    name = _SETTINGS.get(arguments[2].upper())
    if name is None:
        raise CommandError(b"ERR Trivet does not support the option " + arguments[2][:_SHOWN_BYTES])
    config.set_(server, client, [b"CONFIG", b"SET", name.encode(), arguments[3]])


COMMANDS: Final[tuple[Command, ...]] = (
    container(
        "ft.config",
        Command("ft.config|get", 3, get, ADMIN | NOSCRIPT | LOADING | STALE, "admin search"),
        Command("ft.config|set", 4, set_, ADMIN | NOSCRIPT | LOADING | STALE, "admin search"),
        Command("ft.config|help", 2, help_, LOADING | STALE, "search"),
    ),
)
