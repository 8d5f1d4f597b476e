"""SCRIPT LOAD, EXISTS, FLUSH, KILL and DEBUG. (Redis: group "scripting"; eval.c, script.c.)"""

from typing import Final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import ALLOW_BUSY, LOADING, NOSCRIPT, STALE, Command, CommandError, container
from trivet_node.commands.arguments import option
from trivet_node.commands.documentation import help_
from trivet_node.commands.scripting.eval import add_script
from trivet_node.scripting.errors import ScriptError
from trivet_node.server.scripting import sharing
from trivet_node.server.scripting.running import gateway_of
from trivet_node.server.state import Server
from trivet_wire import errors

_NOT_BUSY: Final = b"NOTBUSY No scripts in execution right now."
_HAS_WRITTEN: Final = (
    b"UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait the script "
    b"termination or kill the server in a hard way using the SHUTDOWN NOSAVE command."
)
_FROM_PRIMARY: Final = (
    b"UNKILLABLE The busy script was sent by a master instance in the context of replication and cannot be killed."
)


def load(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SCRIPT LOAD script."""
    try:
        script = add_script(server, arguments[2], is_evictable=False)
    except ScriptError as error:
        raise CommandError(error.text) from None
    # During a pause, a proxy's new connection has no session yet.
    if client.numbering is not None or client.wants_bookmarks:
        sharing.share(server, script)
    client.reply.bulk(script.sha)


def exists(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SCRIPT EXISTS sha1 [sha1 ...]."""
    client.reply.array(len(arguments) - 2)
    for sha in arguments[2:]:
        is_known = server.scripts.find(sha) is not None or server.scripts.shared.find(sha) is not None
        client.reply.integer(1 if is_known else 0)


def flush(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SCRIPT FLUSH [ASYNC | SYNC]. Both modes do the same."""
    if len(arguments) > 3 or (len(arguments) == 3 and option(arguments[2]) not in (b"ASYNC", b"SYNC")):
        raise CommandError(b"ERR SCRIPT FLUSH only support SYNC|ASYNC option")
    server.keyspace.lazyfree.freed_bytes += server.scripts.flush_scripts()
    sharing.flush(server, client)
    client.reply.ok()


def kill(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SCRIPT KILL."""
    kill_running(server, client, False)


def kill_running(server: Server, client: Client, function: bool) -> None:
    """Stop the running script, or the running function if `function` is set."""
    gateway = gateway_of(server)
    caller = gateway.caller
    if caller is None:
        raise CommandError(_NOT_BUSY)
    if caller.flags & PRIMARY != 0:
        raise CommandError(_FROM_PRIMARY)
    if gateway.has_written:
        raise CommandError(_HAS_WRITTEN)
    if server.scripts.runs_function != function:
        raise CommandError(errors.busy(not function))
    gateway.is_killed = True
    client.reply.ok()


def debug(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SCRIPT DEBUG YES | SYNC | NO. Only NO is accepted: there is no debugger."""
    if len(client.reply) > 0:
        raise CommandError(b"ERR SCRIPT DEBUG must be called outside a pipeline")
    mode = option(arguments[2])
    if mode not in (b"YES", b"SYNC", b"NO"):
        raise CommandError(b"ERR Use SCRIPT DEBUG YES/SYNC/NO")
    if mode != b"NO":
        raise CommandError(b"ERR The debugger of scripts is not available")
    client.reply.ok()


COMMANDS: Final[tuple[Command, ...]] = (
    container(
        "script",
        Command("script|load", 3, load, NOSCRIPT | STALE, "scripting"),
        Command("script|exists", -3, exists, NOSCRIPT, "scripting"),
        Command("script|flush", -2, flush, NOSCRIPT, "scripting"),
        Command("script|kill", 2, kill, NOSCRIPT | ALLOW_BUSY, "scripting"),
        Command("script|debug", 3, debug, NOSCRIPT, "scripting"),
        Command("script|help", 2, help_, LOADING | STALE, "scripting"),
    ),
)
