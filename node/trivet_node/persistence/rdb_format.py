"""The RDB format: opcodes and constants for the writer and the reader.

    REDIS0010                                  magic and version; VALKEY080 from Valkey 9
    FA name value                              aux fields, any number
    F5 code                                    function libraries, any number
    FE database  FB keys keys-with-expiry      begin of a database, and the numbers of its keys
    [FC expiry-ms | FD expiry-s] [F8 idle | F9 frequency] type key value
    FF checksum                                end; the checksum is 0 if it was not computed

The first two bits of a length give its size: 6, 14, 32 or 64 bits, big-endian. If both are set, a string in a special
encoding follows: a little-endian integer of 1, 2 or 4 bytes, or LZF. (Redis 7.0: rdb.h, rdb.c; "RDB File Format".)
"""

from typing import Final

MAGIC: Final = b"REDIS"
MAGIC_VALKEY: Final = b"VALKEY"
# With both magics, the version ends here.
HEADER_BYTES: Final = 9
# Redis 7.0 can load version 10. Hashes with expiring fields need version 12, as in Redis 7.4.
VERSION: Final = 10
VERSION_REDIS_7_2: Final = 11
VERSION_FIELD_EXPIRY: Final = 12
VERSION_REDIS_8_8: Final = 14
VERSION_VALKEY_9: Final = 80
# The types from 22 on have other meanings in Valkey. Trivet adds this number to those of Valkey.
VALKEY_TYPE: Final = 0x100
FIRST_OWN_TYPE_OF_VALKEY: Final = 22

OPCODE_SLOT_INFO: Final = 0xF4
OPCODE_FUNCTION2: Final = 0xF5
OPCODE_FUNCTION_BEFORE_RELEASE: Final = 0xF6
OPCODE_MODULE_AUX: Final = 0xF7
OPCODE_IDLE: Final = 0xF8
OPCODE_FREQUENCY: Final = 0xF9
OPCODE_AUX: Final = 0xFA
OPCODE_RESIZE_DATABASE: Final = 0xFB
OPCODE_EXPIRY_MS: Final = 0xFC
OPCODE_EXPIRY_S: Final = 0xFD
OPCODE_SELECT_DATABASE: Final = 0xFE
OPCODE_END: Final = 0xFF

LENGTH_6_BITS: Final = 0
LENGTH_14_BITS: Final = 1
LENGTH_32_BITS: Final = 0x80
LENGTH_64_BITS: Final = 0x81
ENCODED: Final = 3

ENCODING_INT8: Final = 0
ENCODING_INT16: Final = 1
ENCODING_INT32: Final = 2
ENCODING_LZF: Final = 3

# The value of `part` after the whole value is written.
DONE: Final = -1


class RdbError(Exception):
    """An RDB file cannot be loaded. `offset` is the position of the invalid byte.

    `is_unsupported`: the file is intact, but has data that Trivet cannot store. `exceeds_settings`: it is intact,
    and a node with other settings could load it.
    """

    def __init__(self, offset: int, reason: str, is_unsupported: bool = False, exceeds_settings: bool = False) -> None:
        super().__init__(f"{reason}, at byte offset {offset}")
        self.offset = offset
        self.reason = reason
        self.is_unsupported = is_unsupported
        self.is_damage = not (is_unsupported or exceeds_settings)
