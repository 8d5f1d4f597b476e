"""Values of modules as RDB files and DUMP payloads have them."""

import struct

from trivet_node.persistence.crc64 import crc64
from trivet_node.persistence.rdb_modules import module_identifier
from trivet_node.persistence.rdb_sink import RdbSink


def module_data(name: str, encoding: int, *items: bytes | float) -> bytes:
    sink = RdbSink(False)
    sink.number(module_identifier(name, encoding))
    for item in items:
        if isinstance(item, bytes):
            sink.length(5)
            sink.string(item)
        elif isinstance(item, float):
            sink.raw(b"\x04" + struct.pack("<d", item))
        else:
            sink.length(2)
            sink.number(item % 2**64)
    return sink.take() + b"\x00"


def json_payload(encoding: int, *items: bytes | float) -> bytes:
    body = b"\x07" + module_data("ReJSON-RL", encoding, *items) + b"\x0a\x00"
    return body + struct.pack("<Q", crc64(body))
