"""Which entries of the catalog a command changes. Nothing here changes anything.

A new version has a counter above all that the node knows, and at least the current time. So in a cluster it also beats
the older versions that this node has not heard of yet.
"""

from typing import Final

from trivet_node.search.catalog import ALIAS, INDEX, Catalog, Entry
from trivet_node.server.search import upkeep
from trivet_node.server.search.rights import include_prefixes
from trivet_node.server.state import Server
from trivet_wire.errors import CommandError

# Each change of a key is compared with the prefixes of all indexes.
INDEXES_MAX: Final = 1000
_NO_PERMISSION: Final = b"NOPERM User does not have the required permissions to query the index"


def plan_change(server: Server, arguments: list[bytes]) -> list[Entry]:
    """Return the new entries for a command, whose original name is `arguments[0]`. Raises CommandError."""
    command = arguments[0].upper()
    if command == b"FT.CREATE":
        return [_create(server, arguments)]
    if command == b"FT.ALTER":
        return [_alter(server, arguments)]
    if command in (b"FT.DROPINDEX", b"FT.DROP"):
        return _drop(server, arguments)
    if command == b"FT.ALIASDEL":
        if server.search.catalog.behind_alias(arguments[1]) is None:
            raise CommandError(b"Alias does not exist")
        return [new_entry(server, ALIAS, arguments[1], [])]
    return [_alias(server, arguments[1], arguments[2], may_exist=command == b"FT.ALIASUPDATE")]


def require_access(catalog: Catalog, arguments: list[bytes], rights: list[bytes] | None) -> None:
    """Raise CommandError unless the rights include all prefixes of each index that a command changes.

    A change of an alias counts as one of the index that loses the alias, and of the index that gets it. FT.CREATE needs
    no rights, because it takes nothing from other users, and a search shows only the keys that its user may read.
    """
    command = arguments[0].upper()
    if rights is None or command == b"FT.CREATE":
        return
    from trivet_node.search.definitions import parse_create  # noqa: PLC0415 (loaded at first use)

    names = arguments[1:3] if command in (b"FT.ALIASADD", b"FT.ALIASUPDATE") else arguments[1:2]
    for entry in map(catalog.resolve, names):
        if entry is not None and not include_prefixes(rights, parse_create(entry.words).prefixes):
            raise CommandError(_NO_PERMISSION)


def new_entry(server: Server, kind: bytes, name: bytes, words: list[bytes]) -> Entry:
    """Return the next version of an entry. Without words, it is a tombstone."""
    counter = max(server.search.catalog.highest_counter + 1, int(server.keyspace.now_ms))
    origin = b"" if server.cluster is None else server.cluster.state.myself.id.encode()
    return Entry(kind, name, counter, origin, words)


def deletes_documents(arguments: list[bytes]) -> bool:
    """Return whether a command also deletes the keys of its index. Raises CommandError."""
    command = arguments[0].upper()
    if command not in (b"FT.DROPINDEX", b"FT.DROP"):
        return False
    if len(arguments) > 3:
        raise CommandError(b"ERR wrong number of arguments for '%s' command" % command.lower())
    # Older clients send an empty word if they have no option.
    option = arguments[2].upper() if len(arguments) == 3 else b""
    is_old = command == b"FT.DROP"
    if option not in (b"", b"KEEPDOCS" if is_old else b"DD"):
        raise CommandError(b"Unknown argument")
    return is_old != bool(option)


def _create(server: Server, arguments: list[bytes]) -> Entry:
    catalog = server.search.catalog
    if catalog.resolve(arguments[1]) is not None:
        raise CommandError(b"Index already exists")
    if len(catalog.living(INDEX)) >= INDEXES_MAX:
        raise CommandError(b"ERR The number of indexes is limited to %d" % INDEXES_MAX)
    return new_entry(server, INDEX, arguments[1], upkeep.load_definition(server, arguments).arguments())


def _alter(server: Server, arguments: list[bytes]) -> Entry:
    from trivet_node.search.definitions import altered, parse_create  # noqa: PLC0415 (loaded at first use)

    entry = upkeep.resolve(server, b"FT.ALTER", arguments[1])
    words = altered(parse_create(entry.words), arguments).arguments()
    return new_entry(server, INDEX, entry.name, upkeep.load_definition(server, words).arguments())


def _drop(server: Server, arguments: list[bytes]) -> list[Entry]:
    deletes_documents(arguments)
    name = upkeep.resolve(server, b"FT.DROPINDEX", arguments[1]).name
    aliases = [alias.name for alias in server.search.catalog.living(ALIAS) if alias.words[0] == name]
    return [new_entry(server, INDEX, name, []), *[new_entry(server, ALIAS, alias, []) for alias in aliases]]


def _alias(server: Server, alias: bytes, name: bytes, may_exist: bool) -> Entry:
    catalog = server.search.catalog
    if catalog.find(INDEX, name) is None:
        raise CommandError(b"Unknown index name (or name is an alias itself)")
    if catalog.find(INDEX, alias) is not None:
        raise CommandError(b"Alias conflicts with an existing index name")
    if not may_exist and catalog.behind_alias(alias) is not None:
        raise CommandError(b"Alias already exists")
    return new_entry(server, ALIAS, alias, [name])
