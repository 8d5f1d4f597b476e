"""For how long a server may rightly delay its reply to a command on a search index.

Such a command can wait for the build of its index, or for other shards. So the client treats it as it treats BLPOP: the
command borrows a link, which later commands use again, and heartbeats show meanwhile whether the server lives.
"""

import math
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from trivet_wire.units import MS_PER_S

INDEX_COMMANDS: Final = frozenset(
    {b"FT.SEARCH", b"FT.AGGREGATE", b"FT.TAGVALS", b"FT.INFO", b"FT.CREATE", b"FT.ALTER", b"FT.DROPINDEX", b"FT.DROP"}
    | {b"FT.ALIASADD", b"FT.ALIASUPDATE", b"FT.ALIASDEL"}
)
# The default of `search-timeout`. The client does not ask the server for its setting.
_DEFAULT_TIMEOUT_MS: Final = 10_000
_TIMEOUT_DIGITS_MAX: Final = 19


def index_wait_s(name: bytes, arguments: Sequence[bytes]) -> float:
    """Return the longest delay of one of the INDEX_COMMANDS. It is infinite if the server sets no limit."""
    options = [word.upper() for word in arguments[2:] if len(word) <= _TIMEOUT_DIGITS_MAX]
    if (name == b"FT.DROPINDEX" and b"DD" in options) or (name == b"FT.DROP" and b"KEEPDOCS" not in options):
        return math.inf
    # A field or a parameter can be named TIMEOUT too. Such a word only makes the client more patient.
    timeouts_ms = [int(value) for word, value in pairwise(options) if word == b"TIMEOUT" and value.isdigit()]
    if 0 in timeouts_ms:
        return math.inf
    # The limit holds for the wait, and again for the query.
    return 2 * max([_DEFAULT_TIMEOUT_MS, *timeouts_ms]) / MS_PER_S
