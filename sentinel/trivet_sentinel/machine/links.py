"""Links: opens connections, reopens them, sends PING, and matches replies to requests.

A link belongs to an address, not to an instance: the groups of a cluster share one link to each other sentinel.
Servers answer in order, so a reply belongs to the oldest request in `Link.pending`. A link with a subscription also
gets messages.

If a server refuses the connection, the sentinel tries again every 100 ms, and after 10 seconds every second. It
replaces a connection that is open but silent: after a network partition, TCP can take a minute to send again, but a new
connection works at once.

When a node of a synchronous shard closes its link, the sentinel connects again at once, and also probes the port with a
bare TCP connection. The link itself cannot tell whether the process lives: its name lookup can be slow, and a busy node
delays the handshake of TLS. The kernel answers a probe, however busy the node is. Each further loss of the link repeats
the probe, because the kernel may close the listening socket of a killed process last.

If the limit of silence is derived, an overdue answer of the primary leads to the same probe. It tells a host that has
vanished from a process that is blocked or gets no CPU, whose kernel still answers.
"""

from collections.abc import Sequence
from typing import Final

from trivet_sentinel.machine.events import CloseLink, OpenLink, PortProbed, ProbePort, Reply, Transmit
from trivet_sentinel.machine.state import Credentials, Group, Instance, Link, Node, OnReply, Port, Sentinel, Settings
from trivet_wire.addresses import Address, is_loopback
from trivet_wire.pushes import BUSY_PONG_PREFIX, HELLO_CHANNEL
from trivet_wire.server_secret import INTERNAL_USER

PING_PERIOD_MIN_MS: Final = 100
RETRY_MS: Final = 100
RETRY_SLOW_MS: Final = 1000
RETRY_SLOW_AFTER_MS: Final = 10_000
CONNECT_TIMEOUT_MS: Final = 2000
PROBE_PATIENCE_MS: Final = 150
# Every subscription gets our own hello messages. After three missing ones, but not before this time, it is replaced.
SUBSCRIPTION_SILENCE_MS: Final = 6000
PENDING_MAX: Final = 100
# A synchronous primary gets this many PINGs within down-after. They are much of the processor time of an idle cluster.
_OFTEN_PINGS: Final = 4
_OFTEN_PENDING_MAX: Final = 10
_DURATION_DIGITS_MAX: Final = 18
_FULL: Final = "ERR max number of clients"
# Requests that are due within this time of each other are sent in one step, so that the process wakes up less often.
_SLACK_MS: Final = 50
# With many groups, some request would be due at any time, and each Tick reviews them all. So a request may leave half
# of its period early. Then all of them soon share one or two Ticks in a second.
_MANY_GROUPS_SLACK_MAX_MS: Final = 500


def link_to(sentinel: Sentinel, address: Address, credentials: Credentials, subscribes: bool = False) -> Link:
    """Return the link to `address`. Make one if there is none."""
    key = (address, subscribes, credentials)
    link = sentinel.links.get(key)
    if link is None:
        now = sentinel.now_ms
        link = Link(sentinel.next_link_id, address, subscribes, credentials, now, now, now)
        sentinel.next_link_id += 1
        sentinel.links[key] = link
        sentinel.topology_changed = True
    return link


def link_to_node(sentinel: Sentinel, address: Address, settings: Settings, subscribes: bool = False) -> Link:
    """Return the link to a data node, with the credentials and the renamed commands of its group."""
    link = link_to(sentinel, address, settings.credentials, subscribes)
    link.renamed_commands = settings.renamed_commands
    return link


def maintain(sentinel: Sentinel, group: Group, instance: Instance, *, is_synchronous: bool) -> None:
    """Do what is due for the links of `instance`: connect, send PING, replace a silent connection.

    down-after-milliseconds counts from the first PING without an answer. A synchronous primary gets that one sooner.
    """
    link = instance.link
    link.is_probed = is_synchronous and isinstance(instance, Node)
    link.derives_limit = link.is_probed and group.settings.derives_limits
    open_if_due(sentinel, link)
    _replace_if_silent(sentinel, link, group.settings.down_after_ms)
    period_ms = ping_period_ms(sentinel, group.settings.down_after_ms)
    if is_synchronous and instance is group.primary and len(link.pending) < _OFTEN_PENDING_MAX:
        period_ms = min(period_ms, max(PING_PERIOD_MIN_MS, group.settings.down_after_ms // _OFTEN_PINGS))
    _ping_if_due(sentinel, link, period_ms)
    end_ms = silence_end_ms(group, instance)
    if end_ms is not None and link.port is Port.IN_USE and sentinel.is_due(end_ms - PROBE_PATIENCE_MS):
        _probe(sentinel, link)
    if isinstance(instance, Node) and instance.subscription is not None and link.is_open:
        open_if_due(sentinel, instance.subscription)
        _resubscribe_if_silent(sentinel, instance.subscription)


def silence_end_ms(group: Group, instance: Instance) -> int | None:
    """Return when the derived limit of a primary that owes an answer ends; None if down-after-milliseconds applies."""
    link = instance.link
    if instance is not group.primary or not link.derives_limit or not link.is_open or link.waiting_since_ms is None:
        return None
    limit_ms = link.silence.limit_ms(group.settings.down_after_ms)
    return None if limit_ms == group.settings.down_after_ms else max(link.waiting_since_ms, link.activity_ms) + limit_ms


def ping_now(sentinel: Sentinel, group: Group) -> None:
    """Let the primary's derived limit begin, unless it runs already."""
    link = group.primary.link
    if link.derives_limit and link.waiting_since_ms is None:
        link.ping_sent_ms = None
        sentinel.request_review(group)


def open_if_due(sentinel: Sentinel, link: Link) -> None:
    """Connect `link` if it is not connected and the next attempt is due."""
    if link.is_open or link.is_opening:
        return
    if not sentinel.is_due(link.retry_at_ms):
        return
    link.id = sentinel.next_link_id
    sentinel.next_link_id += 1
    sentinel.links_by_id[link.id] = link
    link.is_opening, link.attempted_ms = True, sentinel.now_ms
    sentinel.effects.append(OpenLink(link.id, link.address.host, link.address.port, CONNECT_TIMEOUT_MS))


def ping_period_ms(sentinel: Sentinel, down_after_ms: int) -> int:
    """Return the time between PINGs: a second as in Redis, or less if `down_after_ms` is short."""
    return min(sentinel.timing.ping_period_ms, max(PING_PERIOD_MIN_MS, down_after_ms // 2))


def slack_ms(sentinel: Sentinel, period_ms: int) -> int:
    """Return how much earlier a request may be sent that is due once in `period_ms`."""
    if not sentinel.has_many_groups:
        return _SLACK_MS
    return min(period_ms // 2, _MANY_GROUPS_SLACK_MAX_MS)


def _ping_if_due(sentinel: Sentinel, link: Link, period_ms: int) -> None:
    if not link.is_open:
        return
    due = (link.ping_sent_ms or 0) + period_ms
    if link.ping_sent_ms is not None and sentinel.now_ms < due - slack_ms(sentinel, period_ms):
        sentinel.wake_at(due)
        return
    _ping(sentinel, link)
    sentinel.wake_at(sentinel.now_ms + period_ms)


def _ping(sentinel: Sentinel, link: Link) -> None:
    if send(sentinel, link, ("PING",), lambda reply: _pong(sentinel, link, reply)):
        link.ping_sent_ms = sentinel.now_ms
        link.ping_outstanding = True
        if link.waiting_since_ms is None:
            link.waiting_since_ms = sentinel.now_ms


def _pong(sentinel: Sentinel, link: Link, reply: Reply) -> None:
    """Handle the reply to PING. The errors LOADING and MASTERDOWN also show that the server is up."""
    link.last_pong_ms = sentinel.now_ms
    link.ping_outstanding = False
    text = reply if isinstance(reply, bytes) else str(reply).encode()
    duration = text.removeprefix(BUSY_PONG_PREFIX)
    link.busy_ms = int(duration) if duration.isdigit() and len(duration) <= _DURATION_DIGITS_MAX else 0
    if text.startswith((b"PONG", b"LOADING", b"MASTERDOWN")):
        link.last_valid_pong_ms = sentinel.now_ms
        if text.startswith(b"PONG"):
            link.last_ready_ms = max(link.last_ready_ms, sentinel.now_ms - link.busy_ms)
        is_late = link.waiting_since_ms is not None and sentinel.now_ms - link.waiting_since_ms > RETRY_MS
        if link.waiting_since_ms is not None and link.port is not Port.OPEN:
            # The limit is for the network: the quickest of some answers counts, and none that a probe has overtaken.
            link.delays_ms.append(sentinel.now_ms - max(link.waiting_since_ms, link.opened_ms))
            if len(link.delays_ms) == link.delays_ms.maxlen:
                link.silence.add_answer(min(link.delays_ms), sentinel.now_ms)
        if is_late or link.port is Port.CLOSED:
            _review_users(sentinel, link)
        link.waiting_since_ms, link.port = None, Port.IN_USE
    elif text.startswith(b"BUSY"):
        _kill_busy_script(sentinel, link)
    elif text.startswith(b"MISCONF"):
        link.last_disk_error_ms = sentinel.now_ms
    elif text.startswith((b"NOAUTH", b"NOPERM")):
        # The server may have got the secret since the link has opened.
        offer_secret(sentinel, link)


def _kill_busy_script(sentinel: Sentinel, link: Link) -> None:
    """Stop the script of a node that is down because of it. Try this once, as Redis does."""
    for group in sentinel.groups.values():
        for node in group.nodes():
            if node.link is link and node.down_since_ms is not None and not node.script_kill_sent:
                node.script_kill_sent = send(sentinel, link, ("SCRIPT", "KILL"))
                sentinel.announce_instance("-script-kill-sent", group, node)


def _review_users(sentinel: Sentinel, link: Link) -> None:
    for group in sentinel.groups.values():
        awaits_loss = any(node.subscription is link and node.link.port is Port.CLOSED for node in group.nodes())
        if awaits_loss or any(instance.link is link for instance in (*group.nodes(), *group.peers.values())):
            sentinel.request_review(group)


def _replace_if_silent(sentinel: Sentinel, link: Link, down_after_ms: int) -> None:
    if not link.is_open or link.waiting_since_ms is None or not link.ping_outstanding:
        return
    # Not earlier: a reply over a slow network can still come in time, but not over a new connection.
    due = max(
        link.waiting_since_ms + max(down_after_ms, 2 * PING_PERIOD_MIN_MS),
        link.opened_ms + sentinel.timing.min_link_reconnect_period_ms,
    )
    if sentinel.is_due(due):
        reconnect(sentinel, link)


def _resubscribe_if_silent(sentinel: Sentinel, link: Link) -> None:
    if not link.is_open:
        return
    due = link.activity_ms + max(SUBSCRIPTION_SILENCE_MS, 3 * sentinel.timing.publish_period_ms)
    if sentinel.now_ms >= due:
        reconnect(sentinel, link)
    else:
        sentinel.wake_at(due)


def close(sentinel: Sentinel, link: Link) -> None:
    """Close the link. It can be opened again at once."""
    if link.is_open or link.is_opening:
        sentinel.links_by_id.pop(link.id, None)
        sentinel.effects.append(CloseLink(link.id))
        _forget_connection(sentinel, link)


def reconnect(sentinel: Sentinel, link: Link) -> None:
    """Replace the connection now, or the attempt to connect."""
    close(sentinel, link)
    link.retry_at_ms = sentinel.now_ms
    open_if_due(sentinel, link)


def _forget_connection(sentinel: Sentinel, link: Link) -> None:
    link.is_open = link.is_opening = link.is_subscribed = link.ping_outstanding = False
    link.pending.clear()
    link.users_id = ""
    if link.waiting_since_ms is None:
        link.waiting_since_ms = sentinel.now_ms


def send(
    sentinel: Sentinel, link: Link, arguments: Sequence[str], on_reply: OnReply | None = None, *, is_vote: bool = False
) -> bool:
    """Send a request on `link` and return whether that was possible. `on_reply` gets the reply.

    If the connection breaks before the reply, `on_reply` is not called.
    """
    if not has_room(link):
        return False
    link.pending.append(on_reply or _ignore)
    command = link.renamed_commands.get(arguments[0].lower(), arguments[0])
    sentinel.effects.append(Transmit(link.id, (command, *arguments[1:]), is_vote))
    return True


def has_room(link: Link, requests: int = 1) -> bool:
    """Return whether the link is open and can take `requests` more requests."""
    return link.is_open and len(link.pending) + requests <= PENDING_MAX * link.users


def _ignore(_reply: Reply) -> None:
    """Ignore a reply."""


def opened(sentinel: Sentinel, link_id: int, local_host: str, peer_host: str) -> None:
    """Handle LinkOpened: authenticate, name the connection, then send PING or subscribe."""
    link = sentinel.links_by_id.get(link_id)
    if link is None:
        return
    sentinel.resolved[link.address.host] = peer_host
    link.is_open, link.is_opening = True, False
    link.opened_ms = link.activity_ms = sentinel.now_ms
    link.opening_ms = sentinel.now_ms - link.attempted_ms
    link.local_host, link.peer_host = local_host, peer_host
    # A machine with several addresses keeps the first one while it is in use.
    in_use = (each.local_host for each in sentinel.links_by_id.values() if each.is_open)
    if not is_loopback(local_host) and sentinel.outward_ip not in in_use:
        sentinel.outward_ip = local_host
    link.ping_sent_ms = None
    _log_in(sentinel, link)
    kind = "pubsub" if link.subscribes else "cmd"
    send(sentinel, link, ("CLIENT", "SETNAME", f"sentinel-{sentinel.my_id[:8]}-{kind}"))
    if link.subscribes:
        send(sentinel, link, ("SUBSCRIBE", HELLO_CHANNEL), lambda reply: _handle_subscription(sentinel, link, reply))
    else:
        _ping(sentinel, link)
        _ask_info_now(sentinel, link)
    _review_users(sentinel, link)
    for cluster in sentinel.clusters.values():
        if cluster.link is link:
            sentinel.wake_at(sentinel.now_ms)


def _log_in(sentinel: Sentinel, link: Link) -> None:
    """Log in without waiting for replies. A refused AUTH leaves the earlier one in effect, so the secret comes last."""
    if link.credentials.password and (link.refuses_secret or not sentinel.options.server_secret):
        user = (link.credentials.user,) if link.credentials.user else ()
        send(sentinel, link, ("AUTH", *user, link.credentials.password))
    offer_secret(sentinel, link)


def offer_secret(sentinel: Sentinel, link: Link) -> None:
    """Log in with the secret, if this sentinel has one. A link that has subscribed cannot do that."""
    if sentinel.options.server_secret:
        request = ("AUTH", INTERNAL_USER, sentinel.options.server_secret)
        send(sentinel, link, request, lambda reply: _handle_secret_reply(sentinel, link, reply))


def _handle_secret_reply(sentinel: Sentinel, link: Link, reply: Reply) -> None:
    was_refused, link.refuses_secret = link.refuses_secret, isinstance(reply, Exception)
    if link.refuses_secret and not was_refused and link.credentials.password:
        # The requests behind it lack a login, so their replies must not count.
        reconnect(sentinel, link)


def _ask_info_now(sentinel: Sentinel, link: Link) -> None:
    """Let the next review ask for INFO: the server may have restarted, or have another role."""
    for group in sentinel.groups.values():
        for node in group.nodes():
            if node.link is link:
                node.info_sent_ms = None


def _handle_subscription(sentinel: Sentinel, link: Link, reply: Reply) -> None:
    """Send hello messages to the nodes of a new subscription now, so that other sentinels answer sooner.

    If the node refuses the subscription, our credentials are wrong or not valid any more. Try again later.
    """
    if isinstance(reply, Exception):
        close(sentinel, link)
        _retry_later(sentinel, link, sentinel.now_ms)
        return
    link.is_subscribed = True
    # This link gets no PONG. It would seem lost since its creation, and so reconnect slowly after a promotion.
    link.waiting_since_ms = None
    for group in sentinel.groups.values():
        for node in group.nodes():
            if node.subscription is link:
                node.hello_sent_ms = None
                sentinel.request_review(group)


def lost(sentinel: Sentinel, link_id: int) -> None:
    """Handle LinkLost: try again, and find out whether the process of a synchronous node has ended."""
    link = sentinel.links_by_id.pop(link_id, None)
    if link is None:
        return
    was_open = link.is_open
    _forget_connection(sentinel, link)
    if link.is_probed and was_open and link.port is Port.IN_USE:
        reconnect(sentinel, link)
    else:
        # An attempt that has timed out has waited long enough. A synchronous node needs the votes soon after a cut.
        _retry_later(sentinel, link, link.attempted_ms if link.is_probed and not was_open else sentinel.now_ms)
    if link.is_probed and (link.port is Port.OPEN or (was_open and link.port is not Port.CLOSED)):
        _probe(sentinel, link)
    _review_users(sentinel, link)


def _probe(sentinel: Sentinel, link: Link) -> None:
    link.port, link.probe_id = Port.PROBING, sentinel.next_link_id
    sentinel.next_link_id += 1
    # A distant node gets more time. The time to open the link is the worse guide, because it can include a cut.
    patience_ms = max(PROBE_PATIENCE_MS, 2 * min(link.delays_ms, default=link.opening_ms))
    sentinel.effects.append(ProbePort(link.probe_id, link.peer_host, link.address.port, patience_ms))


def probed(sentinel: Sentinel, event: PortProbed) -> None:
    """Handle PortProbed, unless the node has answered meanwhile, or a later probe runs."""
    for link in sentinel.links.values():
        if link.port is Port.PROBING and link.probe_id == event.probe_id:
            link.port = Port.OPEN if event.is_open else Port.CLOSED
            _review_users(sentinel, link)


def _retry_later(sentinel: Sentinel, link: Link, from_ms: int) -> None:
    lost_for_ms = sentinel.now_ms - (link.waiting_since_ms or sentinel.now_ms)
    link.retry_at_ms = from_ms + (RETRY_MS if lost_for_ms < RETRY_SLOW_AFTER_MS else RETRY_SLOW_MS)
    sentinel.wake_at(link.retry_at_ms)


def received(sentinel: Sentinel, link_id: int, reply: Reply) -> bytes | None:
    """Handle Received: pass a reply to its request, or return the payload of a hello message."""
    link = sentinel.links_by_id.get(link_id)
    if link is None:
        return None
    link.activity_ms = sentinel.now_ms
    if link.subscribes and isinstance(reply, list) and len(reply) == 3 and reply[0] == b"message":
        payload: bytes = reply[2]
        return payload
    if link.is_probed and isinstance(reply, Exception) and str(reply).startswith(_FULL):
        # The node works for the clients that it has. After a failover, they would fill its successor.
        link.waiting_since_ms = sentinel.now_ms
    elif link.pending:
        link.pending.popleft()(reply)
    return None


def collect_garbage(sentinel: Sentinel) -> None:
    """Close links without users, and count the users of the others."""
    sentinel.topology_changed = False
    for link in sentinel.links.values():
        link.users = 0
    for group in sentinel.groups.values():
        for instance in (*group.nodes(), *group.peers.values()):
            instance.link.users += 1
            if isinstance(instance, Node) and instance.subscription is not None:
                instance.subscription.users += 1
    for cluster in sentinel.clusters.values():
        if cluster.link is not None:
            cluster.link.users += 1
    for key, link in list(sentinel.links.items()):
        if link.users == 0:
            close(sentinel, link)
            del sentinel.links[key]
