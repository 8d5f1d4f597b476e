"""A list that is written in several steps keeps the nodes that it had at the first one."""

import io

import pytest

from tests.support.node import TestNode
from trivet_node.persistence.rdb_format import DONE
from trivet_node.persistence.rdb_lists import ListFormat
from trivet_node.persistence.rdb_sink import RdbSink


def written(command_between_steps):
    node = TestNode()
    for number in range(150):
        node.call("LPUSH" if number % 2 else "RPUSH", "list", b"%d" % number + b"x" * 2000)
    value, limits = node.keyspace.database(0).find_raw(b"list"), node.server.encoding_limits
    sink, file = RdbSink(False), io.BytesIO()
    part = ListFormat().write(sink, value, 0, limits)
    assert part != DONE
    while part != DONE:
        file.write(sink.take())
        node.call(*command_between_steps.split())
        part = ListFormat().write(sink, value, part, limits)
    return file.getvalue() + sink.take()


@pytest.mark.parametrize(
    "command", ["CONFIG SET list-max-listpack-size 1", "CONFIG SET list-max-listpack-size -5", "LSET list 80 y"]
)
def test_a_command_between_the_steps_does_not_change_the_output(command):
    assert written(command) == written("PING")
