"""Run a script or a function for a client, and send its reply.

(Redis: script.c scriptPrepareForRun; eval.c evalGenericCommand; functions.c fcallCommandGeneric.)
"""

from typing import Final, final

from mypy_extensions import mypyc_attr

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import CommandError
from trivet_node.scripting.arguments import truncate
from trivet_node.scripting.libraries import Function
from trivet_node.scripting.lua_state import Failure, LuaState, TableResult
from trivet_node.scripting.registry import Script
from trivet_node.scripting.shebang import ALLOW_OOM, ALLOW_STALE, NO_CLUSTER, NO_WRITES, UNDECLARED
from trivet_node.server.connections.admission import refused_write
from trivet_node.server.scripting.gateway import ScriptGateway
from trivet_node.server.state import CHECK_STALE, Server
from trivet_wire import errors

_NO_CLUSTER: Final = b"ERR Can not run script on cluster, 'no-cluster' flag is set."
_STALE: Final = (
    b"MASTERDOWN Link with MASTER is down, replica-serve-stale-data is set to 'no' and 'allow-stale' flag is not set "
    b"on the script."
)
_OUT_OF_MEMORY: Final = b"OOM allow-oom flag is not set on the script, can't run it when used memory > 'maxmemory'"
_WRITES: Final = b"ERR Can not execute a script with write flag using *_ro command."
_SHOWN_MAX: Final = 100
# The index of the first key in a request.
_FIRST_KEY: Final = 3


@final
@mypyc_attr(acyclic=True)
class ScriptCall:
    """A request that runs a script or a function. `arguments` is the whole request, with `key_count` keys."""

    def __init__(self, client: Client, arguments: list[bytes], key_count: int, is_read_only: bool) -> None:
        self.client: Client = client
        self.arguments: list[bytes] = arguments
        self.key_count: int = key_count
        self.is_read_only: bool = is_read_only


def gateway_of(server: Server) -> ScriptGateway:
    """Return the gateway of the server's scripts. It is created on first use."""
    gateway = server.scripts.gateway
    if isinstance(gateway, ScriptGateway):
        return gateway
    created = ScriptGateway(server)
    server.scripts.gateway = created
    return created


def run_script(server: Server, request: ScriptCall, script: Script) -> None:
    """Run a script and reply with its result. Raises CommandError if it must not run."""
    gateway = _begin(server, request, script.sha, script.flags)
    server.scripts.runs_function = False
    try:
        lua = server.scripts.script_state(gateway)
        result = lua.run(script.body, request.key_count, request.arguments, _FIRST_KEY)
        _reply(server, gateway, lua, result)
    finally:
        gateway.end()
    _propagate_nothing(server)


def run_function(server: Server, request: ScriptCall, function: Function) -> None:
    """Run a function of a library and reply with its result. Raises CommandError if it must not run."""
    gateway = _begin(server, request, function.name, function.flags)
    server.scripts.runs_function = True
    try:
        lua = server.scripts.loader(gateway).lua_state
        result = lua.run_function(function.body, request.key_count, request.arguments, _FIRST_KEY)
        _reply(server, gateway, lua, result)
    finally:
        gateway.end()
    _propagate_nothing(server)


def _begin(server: Server, request: ScriptCall, name: bytes, flags: int) -> ScriptGateway:
    if server.checks != 0 or flags != UNDECLARED:
        refusal = _refusal(server, request, flags)
        if refusal is not None:
            raise CommandError(refusal)
    gateway = gateway_of(server)
    gateway.begin(request.client, request.arguments, name, flags)
    if request.is_read_only or flags & NO_WRITES != 0:
        gateway.is_read_only = True
    if server.cluster is not None:
        gateway.restrict_to_slot_of(request.arguments[_FIRST_KEY : _FIRST_KEY + request.key_count])
    return gateway


def _refusal(server: Server, request: ScriptCall, flags: int) -> bytes | None:
    """Return the error for a script that must not run now, or None."""
    checks = server.checks if server.frozen_view is None else server.frozen_view.checks
    is_stale = checks & CHECK_STALE != 0
    if flags & UNDECLARED != 0:
        return errors.PRIMARY_DOWN if is_stale else None
    if flags & NO_CLUSTER != 0 and server.cluster is not None:
        return _NO_CLUSTER
    if is_stale and flags & ALLOW_STALE == 0:
        return _STALE
    if flags & NO_WRITES != 0:
        return None
    refusal = refused_write(server, checks) if request.client.flags & PRIMARY == 0 else None
    if refusal is None and request.is_read_only:
        refusal = _WRITES
    elif refusal is None and server.memory.is_exhausted and flags & ALLOW_OOM == 0:
        refusal = _OUT_OF_MEMORY
    return refusal


def _propagate_nothing(server: Server) -> None:
    """Propagate nothing for EVAL or FCALL itself: the commands of the script have been propagated."""
    if server.propagation.enabled:
        server.propagation.rewrite_as([])


def _reply(server: Server, gateway: ScriptGateway, lua: LuaState, result: object) -> None:
    caller = gateway.caller
    assert caller is not None
    if isinstance(result, bytes):
        caller.reply.bulk(result)
    elif isinstance(result, TableResult):
        _reply_table(server, caller, gateway, lua, result)
    elif isinstance(result, Failure):
        _reply_error(server, caller, gateway, _failure_text(gateway, result), result.is_counted)
    elif result is None or isinstance(result, bool):
        caller.reply.raw(gateway.constant_reply(result))
    elif isinstance(result, (int, float)):
        caller.reply.integer(truncate(result))


def _reply_table(server: Server, caller: Client, gateway: ScriptGateway, lua: LuaState, result: TableResult) -> None:
    encoded = lua.encode(result, int(caller.reply.protocol), int(gateway.client.reply.protocol))
    uncounted = encoded[1:]
    if encoded[0].startswith(b"-"):
        _reply_error(server, caller, gateway, encoded[0][1:-2], not uncounted)
        return
    caller.reply.raw(encoded[0])
    if uncounted:
        gateway.count_failure()
        for text in uncounted:
            server.stats.count_error(text)


def _failure_text(gateway: ScriptGateway, failure: Failure) -> bytes:
    if failure.is_unhandled:
        return b"ERR Error running script %s, %s" % (gateway.name, failure.text[:_SHOWN_MAX])
    if not failure.line or not failure.source:
        return failure.text
    return b"%s script: %s, on %s:%s." % (failure.text, gateway.name, failure.source, failure.line)


def _reply_error(server: Server, caller: Client, gateway: ScriptGateway, text: bytes, is_counted: bool) -> None:
    """Reply with an error. If a command of the script has failed, call() does not count the script: do that here."""
    if gateway.has_counted_errors():
        gateway.count_failure()
        if not is_counted:
            server.stats.count_error(text)
    caller.reply.error(text)
