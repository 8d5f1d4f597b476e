"""The FT commands of Redis that Trivet does not have. They have no rows, so COMMAND does not promise them."""

from typing import Final

_NAMES: Final = (
    b"ADD ALIASLIST DEL DICTADD DICTDEL DICTDUMP EXPLAIN EXPLAINCLI GET MGET PROFILE SPELLCHECK SUGADD SUGDEL "
    b"SUGGET SUGLEN SYNADD SYNDUMP SYNUPDATE"
)
REFUSED_COMMANDS: Final[frozenset[bytes]] = frozenset([b"FT." + name for name in _NAMES.split()])
