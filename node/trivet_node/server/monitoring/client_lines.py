"""The line that describes a client in CLIENT LIST, CLIENT INFO and ACL LOG. (Redis: catClientInfoString.)"""

from typing import Final

from trivet_node.clients.client import (
    BLOCKED,
    CLOSE_AFTER_REPLY,
    CLOSE_NOW,
    CLUSTER_READONLY,
    IN_TRANSACTION,
    MONITOR,
    NO_EVICT,
    NO_TOUCH,
    PRIMARY,
    REPLICA,
    SUBSCRIBED,
    TRACKING,
    Client,
)
from trivet_node.clients.memory import memory_bytes
from trivet_node.server.state import Server
from trivet_wire.tracking import redirection_of
from trivet_wire.units import MS_PER_S

# Letters of the field `flags` in CLIENT LIST.
_FLAG_LETTERS: Final[tuple[tuple[int, str], ...]] = (
    (REPLICA, "S"),
    (PRIMARY, "M"),
    (SUBSCRIBED, "P"),
    (IN_TRANSACTION, "x"),
    (BLOCKED, "b"),
    (TRACKING, "t"),
)
_LATER_FLAG_LETTERS: Final[tuple[tuple[int, str], ...]] = ((CLUSTER_READONLY, "r"), (NO_EVICT, "e"), (NO_TOUCH, "T"))


def describe_all(server: Server, clients: list[Client], caller: Client, arguments: list[bytes]) -> bytes:
    """Return a line for each of `clients`. `arguments` are those of the request of `caller`."""
    return b"".join([describe(server, client, arguments if client is caller else []) + b"\n" for client in clients])


def describe(server: Server, client: Client, arguments: list[bytes]) -> bytes:
    """Return a client's line without its end. Sizes that only Redis' allocator has are zero.

    `arguments` are those of the client's present request, empty if there is none.
    """
    now_ms = server.monotonic_ms
    wait = server.blocking.wait_of(client.id)
    argument_bytes = sum(len(argument) for argument in (arguments if wait is None else wait.arguments))
    unsent_bytes = int(client.unsent_bytes)
    return (
        f"id={client.id} addr={client.address} laddr={client.local_address} fd={client.fd} name={client.name.decode()} "
        f"age={(now_ms - client.created_ms) // MS_PER_S} idle={(now_ms - int(client.last_active_ms)) // MS_PER_S} "
        f"flags={_flag_letters(client)} db={client.database.index} "
        f"sub={len(client.channels)} psub={len(client.patterns)} ssub={len(client.shard_channels)} "
        f"multi={len(client.queued) if client.flags & IN_TRANSACTION != 0 else -1} watch={len(client.watch.keys)} "
        f"qbuf={client.parser.buffered()} qbuf-free=0 argv-mem={argument_bytes} "
        f"multi-mem={client.queued_bytes} rbs=0 rbp=0 "
        f"obl={len(client.reply)} oll={'1' if unsent_bytes else '0'} omem={unsent_bytes} "
        f"tot-mem={memory_bytes(client)} events={'rw' if unsent_bytes else 'r'} "
        f"cmd={'NULL' if client.last_command is None else client.last_command.name} user={client.user_name().decode()} "
        f"redir={redirection_of(client.tracking)} resp={int(client.reply.protocol)} "
        f"lib-name={client.library_name.decode()} lib-ver={client.library_version.decode()}"
    ).encode()


def _flag_letters(client: Client) -> str:
    if client.flags == 0 and not client.watch.broken:
        return "U" if client.is_on_unix_socket() else "N"
    letters = ["O"] if client.flags & MONITOR else []
    letters += [letter for flag, letter in _FLAG_LETTERS if client.flags & flag]
    if client.tracking is not None and client.tracking.redirect_broken:
        letters.append("R")
    if client.tracking is not None and client.tracking.is_broadcast:
        letters.append("B")
    if client.watch.broken:
        letters.append("d")
    if client.flags & CLOSE_AFTER_REPLY:
        letters.append("c")
    if client.flags & CLOSE_NOW:
        letters.append("A")
    if client.is_on_unix_socket():
        letters.append("U")
    letters += [letter for flag, letter in _LATER_FLAG_LETTERS if client.flags & flag]
    return "".join(letters) or "N"
