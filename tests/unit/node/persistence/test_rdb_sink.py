"""Which strings an RDB writer compresses."""

import pytest

from trivet_node.persistence.rdb_sink import RdbSink
from trivet_wire.build import BUILD


@pytest.mark.parametrize(("size", "is_compressed"), [(256 * 1024, True), (256 * 1024 + 1, BUILD == "compiled")])
def test_only_a_compiled_node_compresses_very_long_strings(size, is_compressed):
    text = b"x" * size
    sink = RdbSink(True)
    sink.string(text)
    written = sink.take()
    if is_compressed:
        assert len(written) < size // 50
    else:
        assert written == b"\x80" + size.to_bytes(4, "big") + text
