"""FUNCTION manages libraries of functions, FCALL runs a function. (Redis: group "scripting"; functions.c.)"""

from typing import Final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import (
    ALLOW_BUSY,
    DENYOOM,
    LOADING,
    MAY_REPLICATE,
    NOSCRIPT,
    READONLY,
    STALE,
    WRITE,
    Command,
    CommandError,
    KeySpec,
    container,
)
from trivet_node.commands.arguments import option
from trivet_node.commands.documentation import help_
from trivet_node.commands.keys.databases import report_flush
from trivet_node.commands.scripting.eval import FLAGS, check_key_count
from trivet_node.commands.scripting.scripts import kill_running
from trivet_node.persistence.dump import dump_libraries, is_intact, restore_libraries
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.scripting.errors import ScriptError
from trivet_node.scripting.libraries import Function, Library, LibraryLoader
from trivet_node.scripting.shebang import FLAG_NAMES
from trivet_node.server.scripting.running import ScriptCall, gateway_of, run_function
from trivet_node.server.state import Server
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.glob import glob_match
from trivet_wire.replies import ReplyBuffer

_BAD_PAYLOAD: Final = b"ERR DUMP payload version or checksum are wrong"


def fcall(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FCALL function numkeys [key [key ...]] [arg [arg ...]]."""
    _call(server, client, arguments, False)


def fcall_ro(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FCALL_RO function numkeys [key [key ...]] [arg [arg ...]]."""
    _call(server, client, arguments, True)


def _call(server: Server, client: Client, arguments: list[bytes], is_read_only: bool) -> None:
    function = server.scripts.libraries.function(arguments[1])
    if function is None:
        raise CommandError(b"ERR Function not found")
    key_count = parse_integer(arguments[2])
    if key_count is None:
        raise CommandError(b"ERR Bad number of keys provided")
    check_key_count(key_count, arguments)
    run_function(server, ScriptCall(client, arguments, key_count, is_read_only), function)


def load(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FUNCTION LOAD [REPLACE] function-code."""
    replaces = False
    for argument in arguments[2:-1]:
        if option(argument) != b"REPLACE":
            raise CommandError(b"ERR Unknown option given: " + errors.c_string(argument))
        replaces = True
    known = server.scripts.libraries
    try:
        library = _library_loader(server, client).load(arguments[-1], known, replaces)
        known.add(library, replaces)
    except ScriptError as error:
        raise CommandError(error.text) from None
    server.keyspace.dirty += 1
    client.reply.bulk(library.name)


def _library_loader(server: Server, client: Client) -> LibraryLoader:
    """Return the loader of libraries. Loading has a time limit, except for libraries from our primary."""
    gateway = gateway_of(server)
    gateway.limit_loading(client.flags & PRIMARY == 0)
    return server.scripts.loader(gateway)


def delete(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FUNCTION DELETE library-name."""
    if not server.scripts.libraries.remove(arguments[2]):
        raise CommandError(b"ERR Library not found")
    server.keyspace.dirty += 1
    client.reply.ok()


def flush(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FUNCTION FLUSH [ASYNC | SYNC]. Both modes do the same."""
    if len(arguments) > 3:
        raise CommandError(errors.subcommand_syntax("function", arguments[1]))
    if len(arguments) == 3 and option(arguments[2]) not in (b"ASYNC", b"SYNC"):
        raise CommandError(b"ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
    report_flush(server, client, "FUNCTION FLUSH", len(server.scripts.libraries.libraries), "libraries")
    server.keyspace.lazyfree.freed_bytes += server.scripts.flush_libraries()
    server.keyspace.dirty += 1
    client.reply.ok()


def dump(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FUNCTION DUMP."""
    client.reply.bulk(dump_libraries(server.scripts.libraries.codes(), server.config.rdbcompression))


def restore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FUNCTION RESTORE serialized-value [FLUSH | APPEND | REPLACE]."""
    if len(arguments) > 4:
        raise CommandError(errors.subcommand_syntax("function", arguments[1]))
    policy = option(arguments[3]) if len(arguments) == 4 else b"APPEND"
    if policy not in (b"FLUSH", b"APPEND", b"REPLACE"):
        raise CommandError(b"ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
    if not is_intact(arguments[2]):
        raise CommandError(_BAD_PAYLOAD)
    try:
        restored = _library_loader(server, client).load_all(restore_libraries(arguments[2]))
        if policy == b"FLUSH":
            server.scripts.libraries = restored
        else:
            server.scripts.libraries.join(restored, policy == b"REPLACE")
    except RdbError as broken:
        raise CommandError(f"ERR {broken.reason}".encode()) from None
    except ScriptError as refused:
        # The name differs from the one above because mypyc gives a variable one type.
        raise CommandError(refused.text) from None
    server.keyspace.dirty += 1
    client.reply.ok()


def list_libraries(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FUNCTION LIST [LIBRARYNAME library-name-pattern] [WITHCODE]."""
    pattern: bytes | None = None
    shows_code = False
    position = 2
    while position < len(arguments):
        word = option(arguments[position])
        if word == b"WITHCODE" and not shows_code:
            shows_code = True
        elif word == b"LIBRARYNAME" and pattern is None:
            position += 1
            if position == len(arguments):
                raise CommandError(b"ERR library name argument was not given")
            pattern = arguments[position].lower()
        else:
            raise CommandError(b"ERR Unknown argument " + errors.c_string(arguments[position]))
        position += 1
    libraries = server.scripts.libraries.libraries.values()
    found = [library for library in libraries if pattern is None or glob_match(pattern, library.name.lower())]
    client.reply.array(len(found))
    for library in found:
        _reply_library(client.reply, library, shows_code)


def _reply_library(reply: ReplyBuffer, library: Library, shows_code: bool) -> None:
    reply.map(4 if shows_code else 3)
    reply.bulk(b"library_name")
    reply.bulk(library.name)
    reply.bulk(b"engine")
    reply.bulk(b"LUA")
    reply.bulk(b"functions")
    reply.array(len(library.functions))
    for function in library.functions.values():
        _reply_function(reply, function)
    if shows_code:
        reply.bulk(b"library_code")
        reply.bulk(library.code)


def _reply_function(reply: ReplyBuffer, function: Function) -> None:
    reply.map(3)
    reply.bulk(b"name")
    reply.bulk(function.name)
    reply.bulk(b"description")
    if function.description is None:
        reply.null()
    else:
        reply.bulk(function.description)
    reply.bulk(b"flags")
    names = [name for name, flag in FLAG_NAMES.items() if function.flags & flag]
    reply.set(len(names))
    for name in names:
        reply.simple(name)


def stats(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FUNCTION STATS."""
    registry = server.scripts
    gateway = gateway_of(server)
    if gateway.caller is not None and not registry.runs_function:
        raise CommandError(errors.busy(False))
    reply = client.reply
    reply.map(2)
    reply.bulk(b"running_script")
    if gateway.caller is None:
        reply.null()
    else:
        reply.map(3)
        reply.bulk(b"name")
        reply.bulk(gateway.name)
        reply.bulk(b"command")
        reply.bulk_array(gateway.arguments)
        reply.bulk(b"duration_ms")
        reply.integer(gateway.running_ms())
    reply.bulk(b"engines")
    reply.map(1)
    reply.bulk(b"LUA")
    reply.map(2)
    reply.bulk(b"libraries_count")
    reply.integer(len(registry.libraries.libraries))
    reply.bulk(b"functions_count")
    reply.integer(registry.libraries.function_count())


def kill(server: Server, client: Client, arguments: list[bytes]) -> None:
    """FUNCTION KILL."""
    kill_running(server, client, True)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("fcall", -3, fcall, FLAGS | MAY_REPLICATE, "scripting", KeySpec("RW access update", begin=2, keynum=0)),
    Command("fcall_ro", -3, fcall_ro, FLAGS | READONLY, "scripting", KeySpec("RO access", begin=2, keynum=0)),
    container(
        "function",
        Command("function|load", -3, load, WRITE | DENYOOM | NOSCRIPT, "scripting"),
        Command("function|delete", 3, delete, WRITE | NOSCRIPT, "scripting"),
        Command("function|flush", -2, flush, WRITE | NOSCRIPT, "scripting"),
        Command("function|list", -2, list_libraries, NOSCRIPT, "scripting"),
        Command("function|dump", 2, dump, NOSCRIPT, "scripting"),
        Command("function|restore", -3, restore, WRITE | DENYOOM | NOSCRIPT, "scripting"),
        Command("function|stats", 2, stats, NOSCRIPT | ALLOW_BUSY, "scripting"),
        Command("function|kill", 2, kill, NOSCRIPT | ALLOW_BUSY, "scripting"),
        Command("function|help", 2, help_, LOADING | STALE, "scripting"),
    ),
)
