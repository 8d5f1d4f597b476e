"""DEBUG: the table of its subcommands, the check whether a client may use them, and the handlers of a few short ones.

The subcommands have no rows of their own, because COMMAND does not list them. (Redis: debug.c debugCommand.)
"""

import re
from typing import Final

from trivet_node.clients.client import Client
from trivet_node.clients.limits import is_enabled_for
from trivet_node.command import ADMIN, LOADING, NOSCRIPT, STALE, Command, CommandError, Handler
from trivet_node.commands.arguments import option
from trivet_node.commands.debug import (
    client_eviction,
    cluster,
    crashes,
    dataset,
    digest,
    hash_tables,
    listpack,
    objects,
    protocol,
    switches,
)
from trivet_node.commands.documentation import help_
from trivet_node.replication.history import new_replication_id
from trivet_node.server.persistence import aof
from trivet_node.server.propagation import feed_stream
from trivet_node.server.state import Server
from trivet_wire import errors
from trivet_wire.config_text import to_bytes, to_text
from trivet_wire.glob import glob_match
from trivet_wire.replies import encode_command

_DENIED: Final = (
    b'ERR DEBUG command not allowed. If the enable-debug-command option is set to "local", you can run it from a local '
    b"connection, otherwise you need to set this option in the configuration file, and then restart the server."
)
_SECONDS: Final = re.compile(rb"\s*(\+?([0-9]+\.?[0-9]*|\.[0-9]+)(e[+-]?[0-9]+)?)", re.IGNORECASE)
_SECONDS_MAX: Final = 1e9
_MATCHES: Final = 100_000
_MATCHED_BYTES: Final = 32
_ANY_NUMBER: Final = 2**31 - 1


def debug(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG subcommand [argument ...]."""
    if not is_enabled_for(client, server.config.enable_debug_command):
        raise CommandError(_DENIED)
    found = _SUBCOMMANDS.get(option(arguments[1]))
    if found is None or not found[1] <= len(arguments) <= found[2]:
        raise CommandError(errors.subcommand_syntax("debug", arguments[1]))
    found[0](server, client, arguments)


def sleep(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG SLEEP seconds. Text after the number is ignored, as by C's strtod. Without a number it is zero."""
    found = _SECONDS.match(arguments[2])
    server.drivers.process.sleep(min(float(found[1]), _SECONDS_MAX) if found else 0.0)
    client.reply.ok()


def log(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG LOG message."""
    server.log.warning(f"DEBUG LOG: {to_text(errors.c_string(arguments[2]))}")
    client.reply.ok()


def rewrite_whole_config(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG CONFIG-REWRITE-FORCE-ALL. It writes a line for every setting."""
    failure = server.drivers.config.rewrite_file(every=True) if server.config.config_file else "Bad address"
    if failure:
        raise CommandError(b"ERR CONFIG-REWRITE-FORCE-ALL failed: " + to_bytes(failure))
    client.reply.ok()


def change_replication_id(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG CHANGE-REPL-ID. All replicas then need a full synchronization."""
    server.log.notice("Replication ID changed by DEBUG CHANGE-REPL-ID")
    server.replication.history.start_new(new_replication_id(server.random))
    aof.record_point(server)
    client.reply.ok()


def replicate(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG REPLICATE argument [argument ...]. It sends a command to the replicas without running it here."""
    if server.propagation.enabled and server.role.is_primary:
        feed_stream(server, encode_command(arguments[2:]))
        aof.record_point(server)
    client.reply.ok()


def test_matching(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG STRINGMATCH-TEST. It matches random patterns with random texts."""
    random = server.random
    for _ in range(_MATCHES):
        pattern, text = [random.randbytes(random.randrange(_MATCHED_BYTES)) for _ in range(2)]
        glob_match(pattern, text)
    client.reply.simple(b"Apparently Redis did not crash: test passed")


# The handler, and the smallest and largest number of arguments, including DEBUG and the subcommand.
_SUBCOMMANDS: Final[dict[bytes, tuple[Handler, int, int]]] = {
    b"AOF-FLUSH-SLEEP": (switches.aof_flush_sleep, 3, 3),
    b"ASSERT": (crashes.fail_assertion, 2, _ANY_NUMBER),
    b"CHANGE-REPL-ID": (change_replication_id, 2, 2),
    b"CLIENT-EVICTION": (client_eviction.client_eviction, 2, 2),
    b"CLUSTERLINK": (cluster.kill_link, 5, 5),
    b"CONFIG-REWRITE-FORCE-ALL": (rewrite_whole_config, 2, 2),
    b"CRASH-AND-RECOVER": (crashes.crash_and_recover, 2, _ANY_NUMBER),
    b"DIGEST": (digest.digest, 2, 2),
    b"DIGEST-VALUE": (digest.digest_value, 2, _ANY_NUMBER),
    b"DROP-CLUSTER-PACKET-FILTER": (cluster.drop_packets, 3, 3),
    b"ERROR": (protocol.error, 3, 3),
    b"HELP": (help_, 2, 2),
    b"HTSTATS": (hash_tables.table_stats, 3, 3),
    b"HTSTATS-KEY": (hash_tables.table_stats_of_key, 3, 3),
    b"LEAK": (crashes.leak, 3, 3),
    b"LISTPACK": (listpack.print_listpack, 3, 3),
    b"LOADAOF": (dataset.loadaof, 2, _ANY_NUMBER),
    b"LOG": (log, 3, 3),
    b"MALLCTL": (crashes.mallctl, 3, _ANY_NUMBER),
    b"MALLCTL-STR": (crashes.mallctl, 3, _ANY_NUMBER),
    b"OBJECT": (objects.object_, 3, 3),
    b"OOM": (crashes.exhaust_memory, 2, _ANY_NUMBER),
    b"PANIC": (crashes.panic, 2, _ANY_NUMBER),
    b"PAUSE-CRON": (switches.pause_cron, 3, 3),
    b"POPULATE": (dataset.populate, 3, 5),
    b"PROTOCOL": (protocol.protocol, 3, 3),
    b"QUICKLIST": (listpack.print_quicklist, 3, 4),
    b"QUICKLIST-PACKED-THRESHOLD": (switches.packed_threshold, 3, 3),
    b"RELOAD": (dataset.reload_, 2, _ANY_NUMBER),
    b"REPLICATE": (replicate, 3, _ANY_NUMBER),
    b"REPLYBUFFER": (switches.replybuffer, 4, 4),
    b"RESTART": (crashes.restart, 2, _ANY_NUMBER),
    b"SDSLEN": (objects.sdslen, 3, 3),
    b"SEGFAULT": (crashes.segfault, 2, _ANY_NUMBER),
    b"SET-ACTIVE-EXPIRE": (switches.set_active_expire, 3, 3),
    b"SET-DISABLE-DENY-SCRIPTS": (switches.allow_denied_scripts, 3, 3),
    b"SET-SKIP-CHECKSUM-VALIDATION": (switches.skip_checksums, 3, 3),
    b"SLEEP": (sleep, 3, 3),
    b"SLOTMIGRATION": (switches.slot_migration, 4, 4),
    b"STRINGMATCH-TEST": (test_matching, 2, 2),
    b"STRUCTSIZE": (objects.structsize, 2, 2),
}

COMMANDS: Final[tuple[Command, ...]] = (Command("debug", -2, debug, ADMIN | NOSCRIPT | LOADING | STALE),)
