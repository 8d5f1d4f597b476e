"""A request that every shard answers in part.

    part = request.run_part(index, view)        on each shard
    result = request.merge(parts, ...)          on the node that the client has asked
    request.write_reply(reply, result)

Each shard parses the arguments itself. A part that comes from another node is encoded on its way.
"""

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Generic, TypeVar

from mypy_extensions import mypyc_attr

from trivet_node.search.views import View
from trivet_wire.replies import ReplyBuffer

if TYPE_CHECKING:
    from trivet_node.search.index import Index

PartT = TypeVar("PartT")
ResultT = TypeVar("ResultT")


@mypyc_attr(allow_interpreted_subclasses=True)
class Request(Generic[PartT, ResultT]):
    """All methods but write_reply() may raise CommandError."""

    def __init__(self, timeout_ms: int | None = None) -> None:
        # None if the request has no TIMEOUT. 0 means no limit.
        self.timeout_ms: int | None = timeout_ms
        # The request reads the indexes of only this many leading fields of the schema. None: of any field.
        self.needed_fields: int | None = None

    def run_part(self, index: "Index", view: View) -> PartT:
        """Return what this shard contributes. It refers to nothing that later writes change."""
        raise NotImplementedError

    def encode_part(self, part: PartT) -> bytes:
        raise NotImplementedError

    def decode_part(self, data: bytes) -> PartT:
        raise NotImplementedError

    def merge(self, parts: list[PartT], check_time: Callable[[], None], random: Random) -> ResultT:
        raise NotImplementedError

    def write_reply(self, reply: ReplyBuffer, result: ResultT) -> None:
        raise NotImplementedError
