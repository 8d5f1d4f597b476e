"""EVAL, EVALSHA and their read-only variants. (Redis: group "scripting"; eval.c.)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import (
    FINDS_KEYS,
    MAY_REPLICATE,
    NO_MANDATORY_KEYS,
    NOSCRIPT,
    READONLY,
    SKIP_MONITOR,
    STALE,
    Command,
    CommandError,
    KeySpec,
)
from trivet_node.commands.arguments import integer
from trivet_node.scripting.errors import ScriptError
from trivet_node.scripting.registry import Script
from trivet_node.server.scripting import sharing
from trivet_node.server.scripting.running import ScriptCall, gateway_of, run_script
from trivet_node.server.state import Server

_SHA_LENGTH: Final = 40
# The flags of every command that runs Lua code.
FLAGS: Final = NOSCRIPT | STALE | SKIP_MONITOR | NO_MANDATORY_KEYS | FINDS_KEYS
_NO_SCRIPT: Final = b"NOSCRIPT No matching script. Please use EVAL."


def evaluate(server: Server, client: Client, arguments: list[bytes]) -> None:
    """EVAL script numkeys [key [key ...]] [arg [arg ...]]."""
    _evaluate(server, client, arguments, False)


def evaluate_ro(server: Server, client: Client, arguments: list[bytes]) -> None:
    """EVAL_RO script numkeys [key [key ...]] [arg [arg ...]]."""
    _evaluate(server, client, arguments, True)


def evaluate_sha(server: Server, client: Client, arguments: list[bytes]) -> None:
    """EVALSHA sha1 numkeys [key [key ...]] [arg [arg ...]]."""
    _evaluate_sha(server, client, arguments, False)


def evaluate_sha_ro(server: Server, client: Client, arguments: list[bytes]) -> None:
    """EVALSHA_RO sha1 numkeys [key [key ...]] [arg [arg ...]]."""
    _evaluate_sha(server, client, arguments, True)


def _evaluate(server: Server, client: Client, arguments: list[bytes], is_read_only: bool) -> None:
    key_count = _parse_key_count(arguments)
    script = _cache(server, arguments[1], True)
    if client.numbering is not None:
        sharing.share(server, script)
    run_script(server, ScriptCall(client, arguments, key_count, is_read_only), script)


def _cache(server: Server, text: bytes, is_evictable: bool) -> Script:
    """Cache a script that is about to run, and evict others. Raises CommandError."""
    try:
        script = add_script(server, text, is_evictable)
    except ScriptError as error:
        raise CommandError(error.text) from None
    server.scripts.mark_used(script)
    server.stats.scripts_evicted += server.scripts.evict(server.config.lua_memory_limit)
    return script


def add_script(server: Server, text: bytes, is_evictable: bool) -> Script:
    """Cache a script. If Lua has no room for it, evict those of EVAL and try again. Raises ScriptError."""
    try:
        return server.scripts.add(text, gateway_of(server), is_evictable)
    except ScriptError as error:
        evicted = server.scripts.evict(0) if b"not enough memory" in error.text else 0
        if evicted == 0:
            raise
        server.stats.scripts_evicted += evicted
    return server.scripts.add(text, gateway_of(server), is_evictable)


def _evaluate_sha(server: Server, client: Client, arguments: list[bytes], is_read_only: bool) -> None:
    if len(arguments[1]) != _SHA_LENGTH:
        raise CommandError(_NO_SCRIPT)
    key_count = _parse_key_count(arguments)
    script = server.scripts.find(arguments[1])
    if script is None:
        text = server.scripts.shared.find(arguments[1])
        if text is None:
            raise CommandError(_NO_SCRIPT)
        script = _cache(server, text, not server.scripts.shared.is_loaded(arguments[1].lower()))
    server.scripts.mark_used(script)
    if client.numbering is not None:
        sharing.share(server, script)
    run_script(server, ScriptCall(client, arguments, key_count, is_read_only), script)


def _parse_key_count(arguments: list[bytes]) -> int:
    count = integer(arguments[2])
    check_key_count(count, arguments)
    return count


def check_key_count(count: int, arguments: list[bytes]) -> None:
    """Raise CommandError if the request does not have `count` keys."""
    if count > len(arguments) - 3:
        raise CommandError(b"ERR Number of keys can't be greater than number of args")
    if count < 0:
        raise CommandError(b"ERR Number of keys can't be negative")


COMMANDS: Final[tuple[Command, ...]] = (
    Command(
        "eval",
        -3,
        evaluate,
        FLAGS | MAY_REPLICATE,
        "scripting",
        KeySpec("RW access update", begin=2, keynum=0),
    ),
    Command(
        "evalsha",
        -3,
        evaluate_sha,
        FLAGS | MAY_REPLICATE,
        "scripting",
        KeySpec("RW access update", begin=2, keynum=0),
    ),
    Command("eval_ro", -3, evaluate_ro, FLAGS | READONLY, "scripting", KeySpec("RO access", begin=2, keynum=0)),
    Command(
        "evalsha_ro",
        -3,
        evaluate_sha_ro,
        FLAGS | READONLY,
        "scripting",
        KeySpec("RO access", begin=2, keynum=0),
    ),
)
