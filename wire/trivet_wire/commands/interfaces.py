"""What the shared handlers need of a server and of its clients."""

from typing import Protocol

from trivet_wire.acl.users import Users
from trivet_wire.replies import ReplyBuffer
from trivet_wire.tracking import Tracking


class AnyServer(Protocol):
    users: Users


class AnyClient(Protocol):
    id: int
    address: str
    local_address: str
    created_ms: int
    reply: ReplyBuffer
    name: bytes
    library_name: bytes
    library_version: bytes
    tracking: Tracking | None

    def user_name(self) -> bytes: ...
