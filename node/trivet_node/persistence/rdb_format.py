"""The RDB format: opcodes and constants for the writer and the reader.

    REDIS0010                                  magic and version; VALKEY080 from Valkey 9
    FA name value                              aux fields, any number
    F5 code                                    function libraries, any number
    FE database  FB keys keys-with-expiry      begin of a database, and the numbers of its keys
    [FC expiry-ms | FD expiry-s] [F8 idle | F9 frequency] type key value
    FF checksum                                end; the checksum is 0 if it was not computed

The first two bits of a length give its size: 6, 14, 32 or 64 bits, big-endian. If both are set, a string in a special
encoding follows: a little-endian integer of 1, 2 or 4 bytes, or LZF. (Redis 7.0: rdb.h, rdb.c; "RDB File Format".)

A new version adds types and opcodes, and the old ones keep their layout. So a reader judges a file by what it contains,
and needs the version only to tell Redis from Valkey, which give the same new numbers different meanings. Redis counts
its versions below 80, and Valkey from 80 on.
"""

from typing import Final

MAGIC: Final = b"REDIS"
MAGIC_VALKEY: Final = b"VALKEY"
# Valkey 9.2 can compress a whole file, which then begins with these letters.
MAGIC_COMPRESSED: Final = b"VCS"
# With both magics, the version ends here.
HEADER_BYTES: Final = 9
# Redis 7.0 can load version 10. Hashes with expiring fields need version 12, as in Redis 7.4.
VERSION: Final = 10
VERSION_REDIS_7_2: Final = 11
VERSION_FIELD_EXPIRY: Final = 12
VERSION_REDIS_8_8: Final = 14
VERSION_REDIS_8_10: Final = 15
VERSION_VALKEY_9: Final = 80
VERSION_VALKEY_9_2: Final = 81
# The header has three digits for a version of Valkey.
VERSION_MAX: Final = 999
# The types from 22 on have other meanings in Valkey. Trivet adds this number to those of Valkey.
VALKEY_TYPE: Final = 0x100
FIRST_OWN_TYPE_OF_VALKEY: Final = 22

# Redis Enterprise notes the recent use of a key, and its slot. One number follows each opcode.
OPCODE_ENTERPRISE_USAGE: Final = 107
OPCODE_ENTERPRISE_SLOT: Final = 121
# Only in files of Redis.
OPCODE_HASH_TEMPLATE: Final = 0xF2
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
END_OF_FILE: Final = "unexpected end of file"


def is_unknown_version(version: int) -> bool:
    """Return whether a version is newer than all whose descriptions this reader follows."""
    return VERSION_REDIS_8_10 < version < VERSION_VALKEY_9 or version > VERSION_VALKEY_9_2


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
