"""Replicates notify-keyspace-events if an application has set it through a proxy (rule B6).

Such an application sees one server. It sends CONFIG SET once, and would get no events from the next primary. The proxy
cannot keep the value, because it may restart in between. So the value travels like the scripts of sessions: behind
EVENTS_MARK in the argument of a PING, and in the aux field of that name. Other servers ignore both.

A node adds the shared classes to its own. For example, with `Kg` in its configuration file and the shared value `Ex`,
it uses `gxKE`. So no record in an old file can switch off the events that the operator has configured.
"""

from trivet_node.clients.client import Client
from trivet_node.config.kinds import SettingError
from trivet_node.config.settings import SETTINGS
from trivet_node.replication.writes import EVENTS_MARK
from trivet_node.server.connections.notifications import update_event_classes
from trivet_node.server.propagation import propagate
from trivet_node.server.state import Server
from trivet_wire.config_text import to_text
from trivet_wire.replies import encode_command


def note_config_set(server: Server, client: Client) -> None:
    """Note that a client has set notify-keyspace-events. While a value is shared, any client can replace it."""
    events, value = server.replication.shared_events, server.config.notify_keyspace_events
    is_proxy = client.wants_bookmarks and not client.takes_refusals
    if server.role.is_primary and server.cluster is None and (is_proxy or events.shared):
        events.own, events.shared, events.is_unsent = "", value.encode(), True
    else:
        events.own = value


def tick(server: Server) -> None:
    """Propagate a new value. CONFIG SET cannot, because it also runs while the stream must not grow."""
    events = server.replication.shared_events
    if events.is_unsent and server.propagation.enabled:
        server.propagation.add_keyless(encode_command([b"PING", *events.changes()]))
        server.propagation.has_write = True
        propagate(server)
    events.is_unsent = False


def apply(server: Server, value: bytes) -> None:
    """Apply a value from the primary or from a file. A node of a cluster has no proxy, and ignores it."""
    if server.cluster is not None:
        return
    events, config = server.replication.shared_events, server.config
    own = config.notify_keyspace_events if events.own is None else events.own
    try:
        config.notify_keyspace_events = SETTINGS["notify-keyspace-events"].parse([own + to_text(value)], own)
    except SettingError:
        server.log.warning("Ignoring a replicated value of notify-keyspace-events with classes that this node lacks")
        return
    events.own, events.shared, events.is_unsent = own, value, False
    update_event_classes(server)
    server.changes.report()


def load(server: Server, aux_fields: dict[bytes, bytes]) -> None:
    """Apply the value of a snapshot, if it has one."""
    if EVENTS_MARK in aux_fields:
        apply(server, aux_fields[EVENTS_MARK])
