"""Which form of listpacks another server reads.

Each entry of a listpack ends with its length, the back length. For strings of exactly 16,378, 2,097,146 and 268,435,450
bytes, Redis 8.8 and Valkey 9.1 have made it one byte shorter. Such an entry is *disputed*: a server accepts a listpack
with the other form, and crashes when a command reaches the entry. No bytes are valid in both forms.

Trivet reads both, and has the long form in memory. It writes the disputed entries of lists, hashes and sorted sets
outside of listpacks, where every server reads them. Only streams have no such encoding, so their writer must choose:

    reader                                   the short form is chosen by
    the target of `trivet restore`           its version in INFO
    a replica that runs Valkey               its version in the handshake
    one with Redis 8, the target of MIGRATE  its replies to QUESTIONS
    whoever gets a file or a reply of DUMP   the setting `rdb-short-back-lengths`

That setting also makes a node send the short form to each replica and target, for servers that it cannot recognize.
"""

import re
from typing import Final

# A command that is new in Redis 8.8, and one that is new in Valkey 9.1. Without arguments neither runs, and the error
# tells whether the server has it. Unlike INFO, that needs no permission, and in Redis no password.
QUESTIONS: Final[list[bytes]] = [b"*1\r\n$5\r\nXNACK\r\n", b"*1\r\n$11\r\nCLUSTERSCAN\r\n"]


def is_short_by_replies(lines: list[bytes]) -> bool:
    """Return whether a server reads the short form, from its replies to QUESTIONS."""
    return any(line.startswith(b"-ERR wrong number of arguments") for line in lines)


def is_short_by_version(valkey_version: str, redis_version: str = "") -> bool:
    """Return whether a server reads the short form. A version that it does not report is empty."""
    return _numbers(valkey_version) >= [9, 1] or _numbers(redis_version) >= [8, 8]


def _numbers(version: str) -> list[int]:
    return [int(digits) for digits in re.findall(r"[0-9]{1,9}", version[:32])]
