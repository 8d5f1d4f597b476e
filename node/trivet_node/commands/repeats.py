"""Samples with repeats: the replies of SRANDMEMBER, HRANDFIELD and ZRANDMEMBER with a negative count.

The data do not bound such a reply. So it is made in batches, and ends when it exceeds client-output-buffer-limit.
"""

from collections.abc import Iterator
from typing import Final

from trivet_node.clients.client import Client
from trivet_node.server.connections.limits import limit_output
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS
from trivet_wire.replies import RESP2, ReplyBuffer

# Batches double, because each can read the whole collection, and the first must be small even with long members.
_FIRST_BATCH: Final = 128
_LARGEST_BATCH: Final = 32_768


def begin_sample(reply: ReplyBuffer, count: int, has_pairs: bool) -> None:
    """Begin the array of a sample. In RESP2, each pair is two of its elements."""
    reply.array(count * 2 if has_pairs and reply.protocol == RESP2 else count)


def batch_sizes(server: Server, client: Client, count: int) -> Iterator[int]:
    """Yield how many elements the caller is to append next, until it has `count` or nobody will read them."""
    size = _FIRST_BATCH
    while count > size:
        yield size
        count -= size
        size = min(size * 2, _LARGEST_BATCH)
        PROGRESS.report()
        # The client of scripts has the ID 0. It has no connection, and so no limit.
        if client.reply.is_muted() or (client.id != 0 and limit_output(server, client)):
            return
    yield count
