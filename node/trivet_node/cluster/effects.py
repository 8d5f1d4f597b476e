"""Events that the cluster machine handles, and effects that its caller performs in order.

A SaveConfig comes before every message that relies on the saved state: an epoch must be on disk before other nodes
learn of it. (Redis Cluster specification, "Persistence of configuration epochs".)
"""

from typing import final

from mypy_extensions import mypyc_attr


@mypyc_attr(allow_interpreted_subclasses=True)
class Event:
    """An event for ClusterMachine.step()."""


@final
class Tick(Event):
    """The time of next_deadline() has come."""


@final
class LinkUp(Event):
    """The connection for a Connect is open."""

    def __init__(self, link: int) -> None:
        self.link: int = link


@final
class LinkDown(Event):
    """A link has closed, or the connection for a Connect has failed. `refused`: no process listens at that address."""

    def __init__(self, link: int, refused: bool = False) -> None:
        self.link: int = link
        self.refused: bool = refused


@final
class LinkFull(Event):
    """More unsent data waits for a link than cluster-link-sendbuf-limit permits."""

    def __init__(self, link: int) -> None:
        self.link: int = link


@final
class Received(Event):
    """A message has arrived. The shell numbers incoming links -1, -2 and so on."""

    def __init__(self, link: int, arguments: list[bytes], peer_host: str, local_host: str) -> None:
        self.link: int = link
        self.arguments: list[bytes] = arguments
        self.peer_host: str = peer_host
        self.local_host: str = local_host


@mypyc_attr(allow_interpreted_subclasses=True)
class Effect:
    """An action for the caller of the machine."""


@mypyc_attr(allow_interpreted_subclasses=True)
class ServerEffect(Effect):
    """An effect on the server's data, role or subscribers. If a command runs, the effect waits for its end."""


@final
class SaveConfig(Effect):
    """Write nodes.conf. If `durably`, the save is complete only when the file is on disk.

    If `holds_messages`, each later Send must wait until the save is complete.
    """

    def __init__(self, durably: bool, holds_messages: bool) -> None:
        self.durably: bool = durably
        self.holds_messages: bool = holds_messages


@final
class Connect(Effect):
    """Connect to a bus port, and report LinkUp or LinkDown."""

    def __init__(self, link: int, host: str, port: int) -> None:
        self.link: int = link
        self.host: str = host
        self.port: int = port


@final
class Send(Effect):
    """Send bytes over a link. Ignore it if the link has closed."""

    def __init__(self, link: int, data: bytes) -> None:
        self.link: int = link
        self.data: bytes = data


@final
class Disconnect(Effect):
    """Close a link. Report no LinkDown."""

    def __init__(self, link: int) -> None:
        self.link: int = link


@final
class ResetTimer(Effect):
    """Call next_deadline() again: it may be earlier than before."""


@final
class DeliverToSubscribers(ServerEffect):
    """Send a message from another node to the channel's subscribers on this node."""

    def __init__(self, channel: bytes, message: bytes) -> None:
        self.channel: bytes = channel
        self.message: bytes = message


@final
class DeliverToShardSubscribers(ServerEffect):
    """Send a message from another node to the shard channel's subscribers on this node."""

    def __init__(self, channel: bytes, message: bytes) -> None:
        self.channel: bytes = channel
        self.message: bytes = message


@final
class LeaveSlots(ServerEffect):
    """Another primary serves a set of slots now. End the subscriptions to their channels, and break their watches."""

    def __init__(self, slots: int) -> None:
        self.slots: int = slots


@final
class BecomeReplica(ServerEffect):
    """Replicate the primary at an address."""

    def __init__(self, host: str, port: int, shard_id: str) -> None:
        self.host: str = host
        self.port: int = port
        self.shard_id: str = shard_id


@final
class BecomePrimary(ServerEffect):
    """Stop replicating and keep the data."""


@final
class RequestPromotion(ServerEffect):
    """Ask the voters to record this replica as the primary of its in-sync set."""


@final
class PauseWrites(ServerEffect):
    """Pause writes for a manual failover. Then call ClusterMachine.writes_paused()."""


@final
class DeleteAllKeys(ServerEffect):
    """Delete all keys: this node has left its cluster."""


@final
class DeleteSlotKeys(ServerEffect):
    """Delete the keys of slots that another node owns now. `slots` is a set of slots (slots.py)."""

    def __init__(self, slots: int) -> None:
        self.slots: int = slots
        # The slots whose keys the new owner has got by an atomic move.
        self.moved: int = 0


@final
class Reach(Effect):
    """Report a named step of a protocol (trivet_wire/host/steps.py). The save of the state has begun by then."""

    def __init__(self, step: str) -> None:
        self.step: str = step


@final
class Log(Effect):
    """Write a log line. `level` is debug, verbose, notice or warning."""

    def __init__(self, level: str, text: str) -> None:
        self.level: str = level
        self.text: str = text
