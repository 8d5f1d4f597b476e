"""Reads the JSON that servers save and send to each other, into classes of attrs. Bad input raises ValueError.

The client must not import this module, because it is installed without msgspec.
"""

import json
import re
import zlib
from collections.abc import Collection
from typing import Any, Final, TypeVar

import attrs
import msgspec

_T = TypeVar("_T")
# The metadata of a field that earlier releases leave out, wherever its class occurs.
ADDED_LATER: Final = {"added_later": True}


def load(text: str | bytes) -> dict[str, Any]:
    """Return the fields of an object."""
    try:
        # The decoder of msgspec refuses the lone surrogates that stand for bytes of a setting.
        return convert(json.loads(text), dict[str, Any])
    except RecursionError as error:
        raise ValueError("it is nested too deeply") from error


def fields_of(value: attrs.AttrsInstance) -> dict[str, Any]:
    """Return what convert() takes. Unlike attrs.asdict(), this can copy a named tuple inside a dict."""
    fields: dict[str, Any] = msgspec.to_builtins(value)
    return fields


def with_checksum(fields: dict[str, Any], context: str = "") -> dict[str, Any]:
    """Return the fields for load_checked(). The checksum also covers `context`, which is stored elsewhere."""
    return {**fields, "checksum": _checksum(fields, context)}


def load_checked(text: str | bytes, context: str = "") -> dict[str, Any]:
    """Return the fields of an object whose checksum is right. Objects of releases up to 0.11 have none."""
    fields = load(text)
    if "checksum" in fields and fields.pop("checksum") != _checksum(fields, context):
        raise ValueError("its checksum is wrong")
    return fields


def _checksum(fields: dict[str, Any], context: str) -> str:
    """Addresses do not count: they identify no server, and whoever moves servers may replace them in the files."""
    text = re.sub(r'"address": "[^"]*"', "", json.dumps([context, fields], sort_keys=True))
    return f"{zlib.crc32(text.encode()):08x}"


def convert(fields: object, kind: type[_T], optional: Collection[str] = ()) -> _T:
    """Return `fields` as a `kind`. Unknown fields are ignored. Only those `optional` or ADDED_LATER may be missing."""
    try:
        value = msgspec.convert(fields, kind)
    except msgspec.ValidationError as error:
        raise ValueError(f"a field is missing or not valid: {error}") from error
    _check_complete(fields, value, optional)
    return value


def _check_complete(fields: Any, value: object, optional: Collection[str]) -> None:
    """msgspec fills in the defaults of a class. A damaged vote would then read as one that has promised nothing."""
    if isinstance(value, tuple):
        for given, item in zip(fields, value, strict=True):
            _check_complete(given, item, optional)
    elif attrs.has(kind := type(value)):
        for field in attrs.fields(kind):
            if field.name in fields:
                _check_complete(fields[field.name], getattr(value, field.name), optional)
            elif field.name not in optional and field.metadata != ADDED_LATER:
                raise ValueError(f"'{field.name}' is missing or not valid")
