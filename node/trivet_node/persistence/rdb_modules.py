"""The data of Redis' modules in RDB files. (Redis: rdb.c rdbLoadCheckModuleValue.)

    07 key  identifier  items  00          a value
    F7 identifier  02 when  items  00      auxiliary data, before or after the keys

The identifier has the name of the module's type, nine letters of 6 bits, and its encoding in 10 bits. Each item begins
with its kind, so a reader can skip data that it does not understand.

Some modules write auxiliary data into every snapshot, even if they are unused. It then consists of zeros.
"""

import struct
from typing import Final

from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.rdb_source import RdbSource

MODULE_VALUE: Final = 7
ITEM_END: Final = 0
_ITEM_SIGNED: Final = 1
_ITEM_UNSIGNED: Final = 2
_ITEM_FLOAT: Final = 3
_ITEM_DOUBLE: Final = 4
ITEM_STRING: Final = 5
_ALPHABET: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
_ENCODING_BITS: Final = 10

Item = int | float | bytes


def module_identifier(name: str, encoding: int) -> int:
    letters = 0
    for letter in name:
        letters = letters << 6 | _ALPHABET.index(letter)
    return letters << _ENCODING_BITS | encoding


def module_name(identifier: int) -> str:
    return "".join([_ALPHABET[(identifier >> shift) & 63] for shift in range(58, 4, -6)])


def module_encoding(identifier: int) -> int:
    return identifier & ((1 << _ENCODING_BITS) - 1)


def unsupported_module(identifier: int, offset: int) -> RdbError:
    """Return the error for data of a module that Trivet has no counterpart of."""
    name = module_name(identifier)
    what = "a vector set" if name == "vectorset" else f"data of the module type {name}"
    return RdbError(offset, f"{what} cannot be loaded", is_unsupported=True)


def read_items(source: RdbSource) -> list[Item]:
    """Read items up to their end. Integers are returned as unsigned, because Redis marks signed ones so too."""
    items: list[Item] = []
    while True:
        kind = source.length()
        if kind == ITEM_END:
            return items
        if kind == ITEM_STRING:
            items.append(source.string())
        elif kind in (_ITEM_SIGNED, _ITEM_UNSIGNED):
            items.append(source.number())
        elif kind == _ITEM_FLOAT:
            items.append(struct.unpack("<f", source.take(4))[0])
        elif kind == _ITEM_DOUBLE:
            items.append(struct.unpack("<d", source.take(8))[0])
        else:
            raise source.error(f"the data of a module has an item of the unknown kind {kind}")


def skip_auxiliary_data(source: RdbSource, begin: int) -> str | None:
    """Read the auxiliary data of a module. Return a warning about what is left out; None if it has no contents.

    The definitions of search indexes are left out, because all their data is in the keys. Other contents raise
    RdbError.
    """
    identifier = source.number()
    name = module_name(identifier)
    items = read_items(source)[1:]
    if all(item == 0 for item in items):
        return None
    if name == "ft_index0":
        return f"The snapshot's indexes of RediSearch are not loaded{_index_names(items)}. Run FT.CREATE for each."
    if name == "Vk-Search":
        return "The snapshot's indexes of valkey-search are not loaded. Run FT.CREATE for each."
    if name == "scdtype00":
        return "The snapshot's dictionaries of RediSearch (FT.DICTADD) are not loaded: Trivet has no spell checking."
    raise unsupported_module(identifier, begin)


def _index_names(items: list[Item]) -> str:
    """Return the names of RediSearch's indexes for a warning, or nothing if they are uncertain.

    The first item is their number. The layout of a definition differs between versions, but always begins with its
    name, its flags, the number of its fields, and the name of the first field with a number.
    """
    names: list[str] = []
    for start in range(1, len(items) - 4):
        name, flags, count, field, number = items[start : start + 5]
        if isinstance(name, bytes) and _is_positive(flags) and _is_positive(count):  # noqa: SIM102 (too long as one)
            if isinstance(field, bytes) and isinstance(number, int):
                names.append(repr(name.removesuffix(b"\0"))[1:])
    return ": " + ", ".join(names) if len(names) == items[0] else ""


def _is_positive(item: Item) -> bool:
    return isinstance(item, int) and item > 0
