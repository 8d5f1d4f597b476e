"""The events that the sentinel machine takes, and the effects that it returns.

The shell makes events of sockets and time, calls `SentinelMachine.step`, and carries out the effects in their order.
The order matters: `SaveState` comes before every `Transmit` and every reply that contains a vote or an epoch. So a
sentinel that has crashed never contradicts its earlier votes.
"""

from typing import Any

import attrs

# A reply as hiredis makes it with encoding None: bytes, int, None, a list of those, or an ErrorReply.
Reply = Any


@attrs.frozen
class Tick:
    """The time of `SentinelMachine.next_tick_ms` has come."""


@attrs.frozen
class LinkOpened:
    """The link is connected. `local_host` and `peer_host` are the IP addresses of its ends."""

    link_id: int
    local_host: str
    peer_host: str


@attrs.frozen
class LinkLost:
    """The link could not be opened, or it broke. `reason` is text for people."""

    link_id: int
    reason: str


@attrs.frozen
class PortProbed:
    """The result of a ProbePort."""

    probe_id: int
    is_open: bool


@attrs.frozen
class Received:
    """A whole reply or pub/sub message has arrived."""

    link_id: int
    reply: Reply


@attrs.frozen
class ScriptStarted:
    """The script of a StartScript runs."""

    job_id: int
    process_id: int


@attrs.frozen
class ScriptEnded:
    """The script has ended with an exit code, or by a signal (0: none)."""

    job_id: int
    exit_code: int
    signal: int


Event = Tick | LinkOpened | LinkLost | PortProbed | Received | ScriptStarted | ScriptEnded


@attrs.frozen
class OpenLink:
    """Connect to `host`:`port`. LinkOpened or, after `timeout_ms` at the latest, LinkLost must follow."""

    link_id: int
    host: str
    port: int
    timeout_ms: int


@attrs.frozen
class ProbePort:
    """Open a TCP connection and close it again, without a name lookup and without TLS. PortProbed must follow.

    The port is closed if it refuses, or has not accepted after this process has been running for `patience_ms`.
    """

    probe_id: int
    ip: str
    port: int
    patience_ms: int


@attrs.frozen
class CloseLink:
    """Close the link. No further event of it may follow."""

    link_id: int


@attrs.frozen
class ResetOnClose:
    """Choose whether closing an open link, or the end of the process, discards the requests that are under way."""

    link_id: int
    is_on: bool


@attrs.frozen
class Transmit:
    """Send one request on an open link. If the link takes no more bytes, LinkLost must follow."""

    link_id: int
    arguments: tuple[str, ...]
    # It must not leave while the state is not saved. The shell then sends PING, so that a reply still follows.
    is_vote: bool = False


@attrs.frozen
class SaveState:
    """Write the state to the configuration file, durably, before the next effects."""


@attrs.frozen
class Announce:
    """Write an event to the log, and publish it on the sentinel's own channel `name`."""

    name: str
    text: str
    warning: bool
    group: str


@attrs.frozen
class LogLine:
    """Write a line to the log."""

    text: str


@attrs.frozen
class StartScript:
    """Start a user's script; its path is the first argument. ScriptEnded must follow, ScriptStarted can."""

    job_id: int
    arguments: tuple[str, ...]


@attrs.frozen
class KillScript:
    """Send SIGKILL to a script."""

    job_id: int


@attrs.frozen
class Crash:
    """End the process at once (SENTINEL SIMULATE-FAILURE)."""


@attrs.frozen
class Reach:
    """Report a named step to the host, once all earlier effects are carried out (trivet_wire/host/steps.py)."""

    step: str


Effect = (
    OpenLink
    | ProbePort
    | CloseLink
    | ResetOnClose
    | Transmit
    | SaveState
    | Announce
    | LogLine
    | StartScript
    | KillScript
    | Crash
    | Reach
)
