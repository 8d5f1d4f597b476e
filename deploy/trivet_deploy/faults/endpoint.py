"""Finds the node to which the endpoint leads. That is the one address that follows the primary, as HAProxy's does.

The sentinels decide, because the role of a node cannot: after a partition or a restart, two nodes claim to be the
primary. The relay asks them at their direct addresses, so the faults of links do not delay the move.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable, Iterable, Sequence

import attrs

from trivet_deploy.faults.replies import Replies
from trivet_wire.replies import encode_command
from trivet_wire.reply_parsing import as_dict
from trivet_wire.reply_reader import INCOMPLETE, ConnectionClosed, ErrorReply, Reply, checked, reply_reader

_INTERVAL_S = 0.05
_READ_BYTES = 2**16
_ERRORS_OF_REPLICAS = (b"-READONLY You can't write", b"-UNBLOCKED force unblock")


@attrs.frozen
class Endpoint:
    """`primary` is the port of the first primary. `password` is that of the sentinels."""

    port: int
    primary: int
    sentinels: Sequence[tuple[str, int]]
    service_name: str
    password: str = attrs.field(repr=False)


class DemotionDetector:
    """Reads the replies on one connection. A node knows of its demotion before the sentinels do. No I/O."""

    def __init__(self) -> None:
        self._replies: Replies | None = Replies()

    def sees_demotion(self, data: bytes) -> bool:
        """Return whether these bytes complete an error that only a replica sends."""
        if self._replies is not None:
            self._replies.buffer += data
            try:
                return any(reply.startswith(_ERRORS_OF_REPLICAS) for reply in iter(self._replies.take, b""))
            except ValueError:
                # After SYNC, the stream is no longer RESP.
                self._replies = None
        return False


def latest_primary(answers: Iterable[tuple[int, int]]) -> int:
    """Return the port that most sentinels name for the highest epoch. Each answer is an epoch and a port."""
    counts = Counter(answers)
    return max(counts, key=lambda answer: (answer[0], counts[answer]))[1]


async def follow_primary(endpoint: Endpoint, lead_to: Callable[[int], None]) -> None:
    """Call `lead_to` with the port of the primary after each answer of a sentinel, until cancelled."""
    # The answer of a dead sentinel stays. Otherwise one that has missed the failover could lead back.
    answers: dict[int, tuple[int, int]] = {}

    async def follow(host: str, port: int) -> None:
        while True:
            with contextlib.suppress(OSError, ErrorReply):
                reader, writer = await asyncio.open_connection(host, port)
                with contextlib.closing(writer):
                    if endpoint.password:
                        await _call(reader, writer, "AUTH", endpoint.password)
                    while True:
                        group = await _call(reader, writer, "SENTINEL", "MASTER", endpoint.service_name)
                        # Until a failover has ended, `group` has the new epoch, but still the old port.
                        found = await _call(
                            reader, writer, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", endpoint.service_name
                        )
                        if found:
                            answers[port] = int(as_dict(group)[b"config-epoch"]), int(found[1])
                            lead_to(latest_primary(answers.values()))
                        await asyncio.sleep(_INTERVAL_S)
            await asyncio.sleep(_INTERVAL_S)

    await asyncio.gather(*(follow(host, port) for host, port in endpoint.sentinels))


async def _call(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *words: str) -> Reply:
    writer.write(encode_command([word.encode() for word in words]))
    replies = reply_reader()
    while data := await reader.read(_READ_BYTES):
        replies.feed(data)
        if (reply := replies.gets()) is not INCOMPLETE:
            return checked(reply)
    raise ConnectionClosed
