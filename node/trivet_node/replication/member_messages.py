"""The messages between a synchronous primary and its members, which travel on the replication link.

None counts for the offset. Servers that do not know the words after `ACK offset` read a plain acknowledgement.

    REPLCONF LEASE number [SLOTS ledger FOR ms NEXT ms]             Question
    REPLCONF LEASE -1 HANDS-OVER ""                                 Farewell.HANDS_OVER
    REPLCONF LEASE -1 GIVES-UP ""                                   Farewell.GIVES_UP
    REPLCONF ACK offset [status name [ASKED number [LEASE ms]]]     Acknowledgement
    REPLCONF ACK offset [FACK offset] JOINS readiness               Acknowledgement of a replica that is no member
    REPLCONF LEASE -1 USERS message                                 AboutUsers
    REPLCONF USERS message                                          the same from a replica, or from a sentinel
    REPLCONF END-MODE 1                                             END_REQUEST of a replica

Nodes of 0.11 read SLOTS and FOR by their position, so a question has all its options or none.
"""

from enum import Enum
from typing import Final, final

from trivet_node.values.strings import parse_integer
from trivet_wire.config_text import to_text
from trivet_wire.replies import encode_command

NO_QUESTION: Final = -1
# A primary asks its members at least once in this time.
IDLE_MS: Final = 1000

# The status of a member. It has stored the offset, and goes on storing.
MEMBER: Final = b"MEMBER"
# It runs a long command, or cannot write its file. So it answers questions, but stores nothing.
BUSY: Final = b"BUSY"
FAILED: Final = b"FAILED"
# It has got the question, and answers it when it has saved the ledger.
SAVING: Final = b"SAVING"
_STATUSES: Final = frozenset([MEMBER, BUSY, FAILED, SAVING])

# The readiness of a replica to become a member: it can, it has `replication-mode async`, or another setting forbids it.
READY: Final = b"READY"
ASYNC: Final = b"ASYNC"
CONFLICT: Final = b"CONFLICT"

# An operator's command needs the end of a mode that no user has chosen.
END_REQUEST: Final = encode_command([b"REPLCONF", b"END-MODE", b"1"])


@final
class Question:
    """The primary asks: do you still follow me?"""

    def __init__(self, number: int, ledger: str = "", lease_ms: int = 0, next_ms: int = 0) -> None:
        self.number: int = number
        # The member saves this ledger of slots before it answers. Empty: it keeps the one that it has.
        self.ledger: str = ledger
        # The member promises not to serve as the primary for this long.
        self.lease_ms: int = lease_ms
        # The primary asks again within this time. 0: its last promise still holds.
        self.next_ms: int = next_ms

    def encode(self) -> bytes:
        words = [b"REPLCONF", b"LEASE", b"%d" % self.number]
        if self.ledger or self.lease_ms or self.next_ms:
            words += [b"SLOTS", self.ledger.encode(), b"FOR", b"%d" % self.lease_ms, b"NEXT", b"%d" % self.next_ms]
        return encode_command(words)


class Farewell(Enum):
    """The last message of a primary that has stopped serving. It needs its leases no more."""

    # The receiver shall take over.
    HANDS_OVER = b"HANDS-OVER"
    GIVES_UP = b"GIVES-UP"

    def encode(self) -> bytes:
        return encode_command([b"REPLCONF", b"LEASE", b"%d" % NO_QUESTION, self.value, b""])


@final
class AboutUsers:
    """A message of the primary for server/users/."""

    def __init__(self, text: bytes) -> None:
        self.text: bytes = text

    def encode(self) -> bytes:
        return encode_command([b"REPLCONF", b"LEASE", b"%d" % NO_QUESTION, b"USERS", self.text])


def users_to_primary(text: bytes) -> bytes:
    return encode_command([b"REPLCONF", b"USERS", text])


@final
class Acknowledgement:
    """`status` and `member` are empty if the replica does not acknowledge as a member."""

    def __init__(self, offset: int, status: bytes = b"", member: str = "") -> None:
        self.offset: int = offset
        self.status: bytes = status
        self.member: str = member
        # The latest question that the member has got, and the lease that it grants.
        self.question: int = NO_QUESTION
        self.lease_ms: int = 0
        # FACK of Redis: the offset that is on disk; -1 if the message has none.
        self.synced_offset: int = -1
        self.readiness: bytes = b""

    def encode(self) -> bytes:
        words = [b"REPLCONF", b"ACK", b"%d" % self.offset, self.status, self.member.encode()]
        if self.question != NO_QUESTION:
            words += [b"ASKED", b"%d" % self.question]
        if self.lease_ms != 0:
            words += [b"LEASE", b"%d" % self.lease_ms]
        return encode_command(words)


def parse_from_primary(request: list[bytes]) -> Question | Farewell | AboutUsers | None:
    """Return None for any other request. Unknown options are ignored."""
    if len(request) < 3 or request[0] != b"REPLCONF" or request[1] != b"LEASE":
        return None
    question = Question(_number(request[2], NO_QUESTION))
    for index in range(3, len(request) - 1, 2):
        name, value = request[index], request[index + 1]
        if name == b"SLOTS":
            question.ledger = to_text(value)
        elif name == b"FOR":
            question.lease_ms = _number(value, 0)
        elif name == b"NEXT":
            question.next_ms = _number(value, 0)
        elif name in (Farewell.HANDS_OVER.value, Farewell.GIVES_UP.value):
            return Farewell(name)
        elif name == b"USERS":
            return AboutUsers(value)
    return None if question.number == NO_QUESTION else question


def parse_acknowledgement(offset: int, options: list[bytes]) -> Acknowledgement:
    """Take the names and values after `REPLCONF ACK offset`. Like Redis, ignore unknown and invalid ones."""
    message = Acknowledgement(offset)
    for index in range(0, len(options) - 1, 2):
        name, value = options[index].upper(), options[index + 1]
        if name == b"ASKED":
            message.question = _number(value, NO_QUESTION)
        elif name == b"LEASE":
            message.lease_ms = _number(value, 0)
        elif name == b"FACK":
            message.synced_offset = _number(value, -1)
        elif name == b"JOINS":
            message.readiness = value
        elif name in _STATUSES and value:
            message.status, message.member = name, value.decode(errors="replace")
    return message


def _number(word: bytes, otherwise: int) -> int:
    number = parse_integer(word)
    return otherwise if number is None or number < 0 else number
