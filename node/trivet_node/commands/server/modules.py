"""MODULE. Trivet loads no modules, but it lists JSON and search as such, and configurations name the command."""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.clients.limits import is_enabled_for
from trivet_node.command import ADMIN, LOADING, NO_ASYNC_LOADING, NOSCRIPT, STALE, Command, CommandError, container
from trivet_node.commands.documentation import help_
from trivet_node.server.modules import module_versions
from trivet_node.server.state import Server
from trivet_wire.commands.connection import reply_modules

_NOT_ALLOWED: Final = (
    b'ERR MODULE command not allowed. If the enable-module-command option is set to "local", you can run it from a '
    b"local connection, otherwise you need to set this option in the configuration file, and then restart the server."
)


def list_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """MODULE LIST."""
    reply_modules(client.reply, module_versions())


def load(server: Server, client: Client, arguments: list[bytes]) -> None:
    """MODULE LOAD path [argument ...], and MODULE LOADEX."""
    _check_allowed(server, client)
    server.log.warning("MODULE LOAD is refused: Trivet loads no modules")
    raise CommandError(b"ERR Error loading the extension. Please check the server logs.")


def unload(server: Server, client: Client, arguments: list[bytes]) -> None:
    """MODULE UNLOAD name."""
    _check_allowed(server, client)
    raise CommandError(b"ERR Error unloading module: no such module with that name")


def _check_allowed(server: Server, client: Client) -> None:
    if not is_enabled_for(client, server.config.enable_module_command):
        raise CommandError(_NOT_ALLOWED)


COMMANDS: Final[tuple[Command, ...]] = (
    container(
        "module",
        Command("module|list", 2, list_, ADMIN | NOSCRIPT),
        Command("module|load", -3, load, ADMIN | NOSCRIPT | NO_ASYNC_LOADING),
        Command("module|loadex", -3, load, ADMIN | NOSCRIPT | NO_ASYNC_LOADING),
        Command("module|unload", 3, unload, ADMIN | NOSCRIPT | NO_ASYNC_LOADING),
        Command("module|help", 2, help_, LOADING | STALE),
    ),
)
