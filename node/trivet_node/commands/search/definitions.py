"""FT.CREATE, FT.ALTER, FT.DROPINDEX, FT.DROP, FT._LIST, FT._DUMP and the commands for aliases."""

from typing import Final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import DENYOOM, READONLY, WRITE, WRITES_ON_PRIMARIES, Command, CommandError
from trivet_node.search.catalog import INDEX
from trivet_node.server.search import deletion, upkeep, waiting
from trivet_node.server.search.changes import deletes_documents, plan_change, require_access
from trivet_node.server.search.cluster.usage import needs_shards, wake
from trivet_node.server.search.redis_changes import set_alias
from trivet_node.server.search.rights import rights_of, rights_to_change
from trivet_node.server.search.sharing import store_entries
from trivet_node.server.state import Server

# The flags of every command that changes the catalog.
_CHANGE: Final = WRITE | WRITES_ON_PRIMARIES


def create(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.CREATE index [option ...] SCHEMA field [field ...]."""
    if client.database.index != 0:
        raise CommandError(b"Cannot create index on db != 0")
    run_change(server, client, [b"FT.CREATE", *arguments[1:]])


def alter(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.ALTER index SCHEMA ADD field [field ...]. The index is built again."""
    run_change(server, client, [b"FT.ALTER", *arguments[1:]])


def dropindex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.DROPINDEX index [DD]."""
    run_change(server, client, [b"FT.DROPINDEX", *arguments[1:]])


def drop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.DROP index [KEEPDOCS]."""
    run_change(server, client, [b"FT.DROP", *arguments[1:]])


def aliasadd(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.ALIASADD alias index."""
    run_change(server, client, [b"FT.ALIASADD", *arguments[1:]])


def aliasupdate(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.ALIASUPDATE alias index."""
    if client.flags & PRIMARY != 0:
        set_alias(server, client, arguments)
    else:
        run_change(server, client, [b"FT.ALIASUPDATE", *arguments[1:]])


def aliasdel(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.ALIASDEL alias."""
    run_change(server, client, [b"FT.ALIASDEL", *arguments[1:]])


def list_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT._LIST."""
    entries = server.search.catalog.living(INDEX)
    client.reply.set(len(entries))
    for entry in entries:
        client.reply.bulk(entry.name)


def dump(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT._DUMP. Only Trivet has it."""
    requests = server.search.catalog.requests()
    client.reply.array(len(requests))
    for request in requests:
        client.reply.bulk_array(request)


def run_change(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Run a command that changes the catalog. `arguments[0]` is its original name, whatever `rename-command` says."""
    if needs_shards(server, client, True):
        from trivet_node.server.search.cluster.commands import start_change  # noqa: PLC0415 (loaded at first use)

        start_change(server, client, arguments)
        return
    require_access(server.search.catalog, arguments, rights_to_change(client, arguments))
    entries = plan_change(server, arguments)
    if deletes_documents(arguments) and not _delete_documents(server, client, arguments):
        return
    store_entries(server, entries)
    server.propagation.rewrite_as([])
    upkeep.follow_catalog(server)
    wake(server)
    client.reply.ok()


def _delete_documents(server: Server, client: Client, arguments: list[bytes]) -> bool:
    """Return False if the client waits for the whole index instead."""
    live = upkeep.open_index(server, upkeep.resolve(server, arguments[0], arguments[1]))
    rights = rights_of(client, arguments, writes=True)
    deletion.require_rights(live, rights)
    if not waiting.is_ready(server, client, live, arguments, 0):
        return False
    deletion.delete_documents(server, live, rights)
    return True


COMMANDS: Final[tuple[Command, ...]] = (
    Command("ft.create", -5, create, _CHANGE | DENYOOM, "search"),
    Command("ft.alter", -5, alter, _CHANGE | DENYOOM, "search"),
    Command("ft.dropindex", -2, dropindex, _CHANGE, "write slow dangerous search"),
    Command("ft.drop", -2, drop, _CHANGE, "write slow dangerous search"),
    Command("ft.aliasadd", 3, aliasadd, _CHANGE | DENYOOM, "search"),
    Command("ft.aliasupdate", 3, aliasupdate, _CHANGE | DENYOOM, "search"),
    Command("ft.aliasdel", 2, aliasdel, _CHANGE, "search"),
    Command("ft._list", 1, list_, READONLY, "admin slow search"),
    Command("ft._dump", 1, dump, READONLY, "admin slow search"),
)
