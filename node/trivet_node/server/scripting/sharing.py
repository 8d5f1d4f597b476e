"""Propagate the scripts of sessions (rule X11). scripting/shared.py has their texts and the format.

share() flush()    a session uses a script; a client has sent SCRIPT FLUSH
apply() load()     scripts from the primary or from a file
tick()             propagate what a pause has held back
"""

from trivet_node.clients.client import Client
from trivet_node.scripting.registry import Script
from trivet_node.scripting.shared import FLUSH, SCRIPTS_MARK, addition
from trivet_node.server.propagation import propagate
from trivet_node.server.state import Server
from trivet_wire.replies import encode_command


def share(server: Server, script: Script) -> None:
    """Add a script to the effects of the running command, unless the replicas have it."""
    shared = server.scripts.shared
    if shared.use(script.sha, script.is_evictable) or server.role.is_replica:
        return
    if server.is_stream_stopped():
        # The text of an EVAL_RO is shared at its next use, because any number of them could arrive meanwhile.
        if not script.is_evictable:
            shared.unsent[script.sha] = script.text
        return
    _add_unsent(server)
    _add_change(server, addition(script.text, script.is_evictable))
    while (drop := shared.next_drop(server.config.lua_memory_limit)) is not None:
        _add_change(server, drop)


def flush(server: Server, client: Client) -> None:
    """Drop all shared scripts. On a primary, let the replicas follow."""
    shared = server.scripts.shared
    if server.role.is_primary and (len(shared) != 0 or client.numbering is not None):
        shared.is_flush_unsent = True
    shared.clear()
    if server.role.is_primary and not server.is_stream_stopped():
        _add_unsent(server)


def apply(server: Server, change: bytes) -> None:
    """Apply a change from the primary or from the append-only file."""
    if change == FLUSH:
        for sha in server.scripts.shared.shas():
            server.scripts.remove(sha)
    server.scripts.shared.apply(change)


def load(server: Server, aux_fields: dict[bytes, bytes]) -> None:
    """Replace the shared scripts by those of a snapshot."""
    server.scripts.shared.load(aux_fields.get(SCRIPTS_MARK, b""))


def tick(server: Server) -> None:
    shared = server.scripts.shared
    if not shared.is_flush_unsent and not shared.unsent:
        return
    if server.role.is_replica:
        shared.is_flush_unsent, shared.unsent = False, {}
    elif not server.is_stream_stopped():
        _add_unsent(server)
        propagate(server)


def _add_unsent(server: Server) -> None:
    shared = server.scripts.shared
    texts = list(shared.unsent.values())
    if shared.is_flush_unsent:
        _add_change(server, FLUSH)
    shared.is_flush_unsent, shared.unsent = False, {}
    for text in texts:
        _add_change(server, addition(text, False))


def _add_change(server: Server, change: bytes) -> None:
    server.scripts.shared.apply(change)
    if server.propagation.enabled:
        server.propagation.add_keyless(encode_command([b"PING", change]))
