"""The script libraries `cjson` and `cmsgpack`: their arguments and settings. (Redis: lua_cjson.c, lua_cmsgpack.c.)

The decoders are in Python. The encoders are in cjson.lua and cmsgpack.lua, because lupa would pass them each element of
a table by itself, and would change some values.
"""

import struct
from collections.abc import Callable
from typing import Any, Final, final

from trivet_node.scripting.arguments import integer, low_bits, optional_integer, text
from trivet_node.scripting.errors import ScriptError, argument_error
from trivet_node.scripting.json_decoder import JsonDecoder
from trivet_node.scripting.msgpack_decoder import MessagePackDecoder
from trivet_node.scripting.tables import TableBuilder

_INT_MAX: Final = 2**31 - 1
_DEPTH: Final = 1000
_PRECISION_MAX: Final = 14
_OFF_ON: Final = (b"off", b"on")
_OFF_ON_NULL: Final = (b"off", b"on", b"null")

JSON_CONSTANTS: Final[dict[str, object]] = {"cjson._NAME": b"cjson", "cjson._VERSION": b"2.1.0"}
PACK_CONSTANTS: Final[dict[str, object]] = {
    "cmsgpack._NAME": b"cmsgpack",
    "cmsgpack._VERSION": b"lua-cmsgpack 0.4.0",
    "cmsgpack._COPYRIGHT": b"Copyright (C) 2012, Salvatore Sanfilippo",
    "cmsgpack._DESCRIPTION": b"MessagePack C implementation for Lua",
}


@final
class Json:
    """One instance of cjson with its settings.

    `store` changes a setting of the instance's encoder, and `new` creates another instance.
    """

    def __init__(self, number: int, builder: TableBuilder, store: Any, new: Callable[[], object]) -> None:
        self.number: int = number
        self._builder: TableBuilder = builder
        self._store: Any = store
        self._new: Callable[[], object] = new
        self._sparse_convert: int = 0
        self._sparse_ratio: int = 2
        self._sparse_safe: int = 10
        self._encode_depth: int = _DEPTH
        self._decode_depth: int = _DEPTH
        self._precision: int = _PRECISION_MAX
        self._keep_buffer: int = 1
        self._encodes_invalid: int = 0
        self._decodes_invalid: int = 1

    def functions(self) -> dict[str, Callable[..., object]]:
        """Return the functions for scripts, by name, without `encode`."""
        return {
            "cjson.decode": self._decode_text,
            "cjson.new": self._new_instance,
            "cjson.encode_sparse_array": self._set_sparse_array,
            "cjson.encode_max_depth": self._set_encode_depth,
            "cjson.decode_max_depth": self._set_decode_depth,
            "cjson.encode_number_precision": self._set_precision,
            "cjson.encode_keep_buffer": self._set_keep_buffer,
            "cjson.encode_invalid_numbers": self._set_encode_invalid,
            "cjson.decode_invalid_numbers": self._set_decode_invalid,
        }

    def _decode_text(self, *arguments: object) -> object:
        if len(arguments) != 1:
            raise argument_error(1, b"expected 1 argument")
        decoder = JsonDecoder(text(arguments, 0), self._builder, self._decode_depth, self._decodes_invalid != 0)
        try:
            return decoder.decode()
        except BaseException:
            self._builder.discard()
            raise

    def _new_instance(self, *arguments: object) -> object:
        return self._new()

    def _set_sparse_array(self, *arguments: object) -> tuple[object, ...]:
        _check_count(arguments, 3)
        self._sparse_convert = _choice(arguments, 0, self._sparse_convert, _OFF_ON)
        self._store(self.number, b"converts", self._sparse_convert != 0)
        self._sparse_ratio = _bounded(arguments, 1, self._sparse_ratio, 0, _INT_MAX)
        self._store(self.number, b"ratio", self._sparse_ratio)
        self._sparse_safe = _bounded(arguments, 2, self._sparse_safe, 0, _INT_MAX)
        self._store(self.number, b"safe", self._sparse_safe)
        return self._sparse_convert != 0, self._sparse_ratio, self._sparse_safe

    def _set_encode_depth(self, *arguments: object) -> int:
        _check_count(arguments, 1)
        self._encode_depth = _bounded(arguments, 0, self._encode_depth, 1, _INT_MAX)
        self._store(self.number, b"depth", self._encode_depth)
        return self._encode_depth

    def _set_decode_depth(self, *arguments: object) -> int:
        _check_count(arguments, 1)
        self._decode_depth = _bounded(arguments, 0, self._decode_depth, 1, _INT_MAX)
        return self._decode_depth

    def _set_precision(self, *arguments: object) -> int:
        _check_count(arguments, 1)
        self._precision = _bounded(arguments, 0, self._precision, 1, _PRECISION_MAX)
        self._store(self.number, b"precision", self._precision)
        self._store(self.number, b"format", b"%%.%dg" % self._precision)
        return self._precision

    def _set_keep_buffer(self, *arguments: object) -> object:
        _check_count(arguments, 1)
        self._keep_buffer = _choice(arguments, 0, self._keep_buffer, _OFF_ON)
        return _setting_value(self._keep_buffer, _OFF_ON)

    def _set_encode_invalid(self, *arguments: object) -> object:
        _check_count(arguments, 1)
        self._encodes_invalid = _choice(arguments, 0, self._encodes_invalid, _OFF_ON_NULL)
        self._store(self.number, b"invalid", self._encodes_invalid)
        return _setting_value(self._encodes_invalid, _OFF_ON_NULL)

    def _set_decode_invalid(self, *arguments: object) -> object:
        _check_count(arguments, 1)
        self._decodes_invalid = _choice(arguments, 0, self._decodes_invalid, _OFF_ON)
        return _setting_value(self._decodes_invalid, _OFF_ON)


@final
class MessagePack:
    """The functions of cmsgpack without `pack`."""

    def __init__(self, builder: TableBuilder) -> None:
        self._builder: TableBuilder = builder

    def functions(self) -> dict[str, Callable[..., object]]:
        """Return the functions for scripts, by name."""
        return {
            "cmsgpack.unpack": self._unpack_all,
            "cmsgpack.unpack_one": self._unpack_one,
            "cmsgpack.unpack_limit": self._unpack_limit,
        }

    def _unpack_all(self, *arguments: object) -> object:
        return self._unpack_some(text(arguments, 0), 0, 0)

    def _unpack_one(self, *arguments: object) -> object:
        offset = optional_integer(arguments, 1, 0)
        return self._unpack_some(text(arguments, 0), 1, offset)

    def _unpack_limit(self, *arguments: object) -> object:
        limit = integer(arguments, 1)
        offset = optional_integer(arguments, 2, 0)
        return self._unpack_some(text(arguments, 0), limit, offset)

    def _unpack_some(self, data: bytes, limit: int, offset: int) -> object:
        # The C library prints 32 bits of these numbers.
        if offset < 0 or limit < 0:
            shown = (low_bits(offset), low_bits(len(data)))
            raise ScriptError(b"Invalid request to unpack with offset of %d and limit of %d." % shown)
        if offset > len(data):
            shown = (low_bits(offset), low_bits(len(data)))
            raise ScriptError(b"Start offset %d greater than input length %d." % shown)
        takes_all = limit == 0 and offset == 0
        try:
            return MessagePackDecoder(data, offset, self._builder).decode(
                _INT_MAX if takes_all else limit, not takes_all
            )
        except BaseException:
            self._builder.discard()
            raise


def pack_float(value: float) -> bytes:
    """Return a number as a MessagePack float, or as a double if the float is not exact."""
    # See _SATURATED in arguments.py.
    value = float(value)
    try:
        short = struct.pack(">f", value)
        if struct.unpack(">f", short)[0] == value:
            return b"\xca" + short
    except OverflowError:
        pass
    return b"\xcb" + struct.pack(">d", value)


def _check_count(arguments: tuple[object, ...], most: int) -> None:
    if len(arguments) > most:
        raise argument_error(most + 1, b"found too many arguments")


def _bounded(arguments: tuple[object, ...], index: int, default: int, smallest: int, largest: int) -> int:
    """Return an integer argument, or `default` if it is missing or nil. Raises ScriptError."""
    if index >= len(arguments) or arguments[index] is None:
        return default
    value = low_bits(integer(arguments, index))
    if not smallest <= value <= largest:
        # Redis names the first argument, whichever is wrong.
        raise argument_error(1, b"expected integer between %d and %d" % (smallest, largest))
    return value


def _choice(arguments: tuple[object, ...], index: int, default: int, words: tuple[bytes, ...]) -> int:
    if index >= len(arguments) or arguments[index] is None:
        return default
    value = arguments[index]
    if isinstance(value, bool):
        return 1 if value else 0
    word = text(arguments, index).split(b"\0", 1)[0]
    if word not in words:
        raise argument_error(index + 1, b"invalid option '%s'" % word)
    return words.index(word)


def _setting_value(value: int, words: tuple[bytes, ...]) -> object:
    return value != 0 if value <= 1 else words[value]
