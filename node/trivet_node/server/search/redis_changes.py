"""Changes of indexes in the form that Redis writes to its append-only file and to its replicas.

Redis propagates FT.CREATE as `_FT._CREATEIFNX`, and its relatives likewise. Redis Stack omits the first underscore.
Only a file or a primary can give these commands: they are not in the clients' table.

A change that Trivet cannot make is skipped with a warning, because an error would keep the node from loading its keys,
which have all the data. That happens for an option that Trivet refuses, and for each index that only Redis' snapshot
defines: Trivet does not load those, so it cannot alter them.

Each start replays the file, so the versions of these entries do not depend on the time. Otherwise a restarted node of a
cluster would replace the newer definitions of other shards.
"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import WRITE, Command, CommandError
from trivet_node.search.catalog import ALIAS, INDEX, STORE, Entry, encode_entries
from trivet_node.server.search.sharing import apply
from trivet_node.server.state import Server

_SHOWN_BYTES: Final = 128


def commands_of_redis() -> dict[bytes, Command]:
    """Return the commands by their names in lower case, with new counters."""
    return {prefix + command.name.encode(): command for command in map(Command.copy, _ROWS) for prefix in (b"", b"_")}


def _create(server: Server, client: Client, arguments: list[bytes]) -> None:
    """_FT._CREATEIFNX index [option ...] SCHEMA field [field ...].

    Redis propagates this only if it lacks the index. It drops its indexes at a FLUSHDB in any database, and Trivet
    only at one in database 0. So an index of this name is out of date, also if Trivet cannot make the new one.
    """
    from trivet_node.search.definitions import parse_create  # noqa: PLC0415 (loaded at first use)

    words: list[bytes] = []
    try:
        words = parse_create(arguments).arguments()
    except CommandError as error:
        _warn(server, "FT.CREATE", arguments[1], error.text)
    known = server.search.catalog.find(INDEX, arguments[1])
    is_same = words == ([] if known is None else known.words)
    _finish(server, client, [] if is_same else [_entry(server, INDEX, arguments[1], words)])


def _alter(server: Server, client: Client, arguments: list[bytes]) -> None:
    """_FT._ALTERIFNX index SCHEMA ADD field [field ...]. If the first field exists, the index has the change."""
    from trivet_node.search.definitions import altered, parse_create  # noqa: PLC0415 (loaded at first use)

    entries: list[Entry] = []
    try:
        index = _existing(server.search.catalog.resolve(arguments[1]))
        definition = parse_create(index.words)
        if definition.field(arguments[4]) is None:
            entries.append(_entry(server, INDEX, index.name, altered(definition, arguments).arguments()))
    except CommandError as error:
        _warn(server, "FT.ALTER", arguments[1], error.text)
    _finish(server, client, entries)


def _dropindex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """_FT._DROPINDEXIFX index [_FORCEKEEPDOCS]. If Redis has deleted documents, it propagates each DEL."""
    if len(arguments) > 2 and arguments[2].upper() != b"_FORCEKEEPDOCS":
        raise _would_delete()
    _remove_index(server, client, arguments[1])


def _drop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """_FT._DROPIFX index KEEPDOCS|_FORCEKEEPDOCS."""
    if len(arguments) == 2 or arguments[2].upper() not in (b"KEEPDOCS", b"_FORCEKEEPDOCS"):
        raise _would_delete()
    _remove_index(server, client, arguments[1])


def _would_delete() -> CommandError:
    """Skipping this change would keep keys that the primary no longer has."""
    return CommandError(b"ERR Trivet cannot tell which documents were deleted with this index")


def _remove_index(server: Server, client: Client, name: bytes) -> None:
    catalog = server.search.catalog
    index = catalog.resolve(name)
    entries: list[Entry] = []
    if index is not None:
        entries.append(_entry(server, INDEX, index.name, []))
        for alias in catalog.living(ALIAS):
            if alias.words[0] == index.name:
                entries.append(_entry(server, ALIAS, alias.name, []))
    _finish(server, client, entries)


def set_alias(server: Server, client: Client, arguments: list[bytes]) -> None:
    """_FT._ALIASADDIFNX alias index, and FT.ALIASUPDATE, which Redis propagates as the client has sent it."""
    catalog = server.search.catalog
    entries: list[Entry] = []
    try:
        entries.append(_entry(server, ALIAS, arguments[1], [_existing(catalog.find(INDEX, arguments[2])).name]))
    except CommandError as error:
        _warn(server, f"the alias {arguments[1][:_SHOWN_BYTES]!r}", arguments[2], error.text)
        # Queries must not go on to reach the index that the alias has named until now.
        if catalog.find(ALIAS, arguments[1]) is not None:
            entries.append(_entry(server, ALIAS, arguments[1], []))
    _finish(server, client, entries)


def _delete_alias(server: Server, client: Client, arguments: list[bytes]) -> None:
    """_FT._ALIASDELIFX alias."""
    exists = server.search.catalog.find(ALIAS, arguments[1]) is not None
    _finish(server, client, [_entry(server, ALIAS, arguments[1], [])] if exists else [])


def _skip_words(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FT.DICTADD, FT.DICTDEL and FT.SYNUPDATE. A snapshot's dictionaries and synonyms are left out, too."""
    name = arguments[0].upper().removeprefix(b"_").decode()
    server.log.warning(f"Skipping {name} for {arguments[1][:_SHOWN_BYTES]!r}: Trivet has no dictionaries or synonyms.")
    _finish(server, client, [])


def _existing(index: Entry | None) -> Entry:
    if index is None:
        raise CommandError(b"This node lacks the index")
    return index


def _entry(server: Server, kind: bytes, name: bytes, words: list[bytes]) -> Entry:
    return Entry(kind, name, server.search.catalog.highest_counter + 1, b"", words)


def _warn(server: Server, change: str, index: bytes, reason: bytes) -> None:
    server.log.warning(
        f"Skipping {change} for the index {index[:_SHOWN_BYTES]!r}: {reason.decode(errors='replace')}. "
        "Create the index again with FT.CREATE."
    )


def _finish(server: Server, client: Client, entries: list[Entry]) -> None:
    if entries:
        apply(server, STORE + encode_entries(entries))
    client.reply.ok()


_ROWS: Final[tuple[Command, ...]] = (
    Command("ft._createifnx", -5, _create, WRITE, "search"),
    Command("ft._alterifnx", -5, _alter, WRITE, "search"),
    Command("ft._dropindexifx", -2, _dropindex, WRITE, "search"),
    Command("ft._dropifx", -2, _drop, WRITE, "search"),
    Command("ft._aliasaddifnx", 3, set_alias, WRITE, "search"),
    Command("ft.aliasupdate", 3, set_alias, WRITE, "search"),
    Command("ft._aliasdelifx", 2, _delete_alias, WRITE, "search"),
    Command("ft.dictadd", -3, _skip_words, WRITE, "search"),
    Command("ft.dictdel", -3, _skip_words, WRITE, "search"),
    Command("ft.synupdate", -4, _skip_words, WRITE, "search"),
)
