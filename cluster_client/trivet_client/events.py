"""What a client reports to the option `on_event` and to the logger `trivet_client`. No event has a key or a value."""

import logging
from collections.abc import Callable
from typing import Final

from attrs import frozen

from trivet_client.callbacks import not_async
from trivet_client.topology import Topology
from trivet_wire.addresses import Address

LOGGER: Final = logging.getLogger("trivet_client")
LOGGER.addHandler(logging.NullHandler())


@frozen
class CallEnded:
    """A command, a pipeline or a transaction has ended. `on_event` gets this in the task or thread of the caller."""

    # The name of the command, `PIPELINE` or `MULTI`.
    command: str
    # The number of commands.
    size: int
    # The node of the last attempt. None if there were several nodes or none, as with the near cache.
    address: Address | None
    duration_s: float
    retries: int
    # The first error, or the exception that has cancelled the call.
    error: BaseException | None
    database: int = 0
    # The name of all the commands, or None if they differ.
    common_command: str | None = None
    # The recipe that has made the call, with its step, such as `WorkQueue.enqueue`.
    recipe: str | None = None


@frozen
class Retry:
    """The client will send `size` commands again. `command` and `cause` belong to the first one."""

    command: str
    size: int
    cause: str


@frozen
class TopologyChanged:
    """The client has fetched a topology that differs from the one before."""

    topology: Topology
    # None of the known nodes answers any longer, and the client has changed to a cluster of other nodes.
    is_new_cluster: bool = False


@frozen
class ConnectionFailed:
    """A connection could not be opened, has broken, or has timed out."""

    address: Address
    cause: str


@frozen
class ShardFailed:
    """A shard has been suspect or down for a second. The client notices that only when it uses the shard."""

    # None if the client knows no primary.
    primary: Address | None
    cause: str


@frozen
class ShardRecovered:
    """The shard of a `ShardFailed` has been well again for a second."""

    primary: Address
    # The primary that `ShardFailed` has named.
    failed_primary: Address | None
    # The time until the client has found the shard well.
    duration_s: float


@frozen
class CredentialsFailed:
    """The function `credentials` has failed, or a server has refused its result on an open connection."""

    cause: str


@frozen
class Gap:
    """A subscription may have missed messages, and receives again."""

    cause: str


# What the option `on_event` receives. No event contains a key or a value.
Event = CallEnded | Retry | TopologyChanged | ConnectionFailed | ShardFailed | ShardRecovered | CredentialsFailed | Gap


def report(event: Event, hook: Callable[[Event], object] | None) -> None:
    """Log the event and pass it to the hook. An exception of the hook is only logged."""
    match event:
        case Retry():
            LOGGER.debug("Retrying %d commands, first %s: %s", event.size, event.command, event.cause)
        case TopologyChanged(is_new_cluster=True):
            primaries = ", ".join(map(str, event.topology.primaries))
            LOGGER.warning("No known node answers. The client now uses a new cluster with the primaries %s", primaries)
        case TopologyChanged():
            LOGGER.info("New topology with the primaries %s", ", ".join(map(str, event.topology.primaries)))
        case ConnectionFailed():
            LOGGER.warning("Connection to %s failed: %s. The client reconnects when needed", event.address, event.cause)
        case ShardFailed():
            shard = f"The shard of {event.primary}" if event.primary else "A shard without a known primary"
            LOGGER.warning("%s is unavailable: %s. Its calls wait, or use their fallback", shard, event.cause)
        case ShardRecovered():
            LOGGER.warning("The shard of %s serves again, after %.1f s", event.primary, event.duration_s)
        case CredentialsFailed():
            LOGGER.warning("No new credentials: %s. The client will call the function again", event.cause)
        case Gap():
            LOGGER.warning("A subscription may have missed messages: %s. It receives again", event.cause)
    if hook is not None:
        try:
            not_async("on_event", hook(event))
        except Exception:
            LOGGER.exception("The on_event hook failed. The client continues")
