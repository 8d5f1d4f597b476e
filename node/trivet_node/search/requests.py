"""A request that every shard answers in part.

    part = request.run_part(index, view)        on each shard
    result = request.merge(parts, ...)          on the node that the client has asked
    request.write_reply(reply, result)

Each shard parses the arguments itself. A part that comes from another node is encoded on its way.

Each step has a second form that takes turns, for requests that prove long (answering.py). A subclass needs only that
form of the steps after run_part(). FT.SEARCH has both, because its short requests must be quick.
"""

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar, final

from mypy_extensions import mypyc_attr

from trivet_node.search.turns import Work, finished
from trivet_node.search.views import View
from trivet_wire.replies import ReplyBuffer

if TYPE_CHECKING:
    from trivet_node.search.index import Index

PartT = TypeVar("PartT")
ResultT = TypeVar("ResultT")

MAX_IDLE_MS: Final = 300_000
_DEFAULT_COUNT: Final = 1000


@final
class CursorOptions:
    """COUNT and MAXIDLE of WITHCURSOR."""

    def __init__(self) -> None:
        self.count: int = _DEFAULT_COUNT
        self.idle_ms: int = MAX_IDLE_MS


@mypyc_attr(allow_interpreted_subclasses=True)
class Request(Generic[PartT, ResultT]):
    """All steps but the writing may raise CommandError."""

    def __init__(self, timeout_ms: int | None = None) -> None:
        # None if the request has no TIMEOUT. 0 means no limit.
        self.timeout_ms: int | None = timeout_ms
        # The request reads the indexes of only this many leading fields of the schema. None: of any field.
        self.needed_fields: int | None = None
        # None without WITHCURSOR. The caller keeps the cursors.
        self.cursor: CursorOptions | None = None

    def run_part(self, index: "Index", view: View) -> PartT:
        """Return what this shard contributes. It refers to nothing that later writes change."""
        raise NotImplementedError

    def encode_part(self, part: PartT) -> bytes:
        return finished(self.encode_in_turns(part))

    def decode_part(self, data: bytes) -> PartT:
        return finished(self.decode_in_turns(data))

    def merge(self, parts: list[PartT], check_time: Callable[[], None], random: Random) -> ResultT:
        return finished(self.merge_in_turns(parts, check_time, random))

    def write_reply(self, reply: ReplyBuffer, result: ResultT) -> None:
        finished(self.write_in_turns(reply, result))

    def part_in_turns(self, index: "Index", view: View) -> Work[PartT]:
        raise NotImplementedError

    def encode_in_turns(self, part: PartT) -> Work[bytes]:
        raise NotImplementedError

    def decode_in_turns(self, data: bytes) -> Work[PartT]:
        raise NotImplementedError

    def merge_in_turns(self, parts: list[PartT], check_time: Callable[[], None], random: Random) -> Work[ResultT]:
        raise NotImplementedError

    def write_in_turns(self, reply: ReplyBuffer, result: ResultT) -> Work[None]:
        raise NotImplementedError

    def rows_in(self, part_or_result: Any) -> list[Any]:
        """Return the list that can be so long that it must be freed in turns."""
        raise NotImplementedError
