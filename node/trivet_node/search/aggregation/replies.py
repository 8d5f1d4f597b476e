"""Writes the rows of an aggregation. Numbers are texts in both protocols."""

from trivet_node.search.aggregation.selection import Selection
from trivet_node.search.aggregation.steps import Table
from trivet_node.search.aggregation.values import Fields, Value, to_text
from trivet_node.search.turns import Work, finished, mapped_in_turns
from trivet_node.values.progress import PROGRESS
from trivet_wire.replies import RESP2, ReplyBuffer


def write_table(reply: ReplyBuffer, table: Table) -> None:
    finished(write_in_turns(reply, table))


def write_in_turns(reply: ReplyBuffer, table: Table) -> Work[None]:
    if reply.protocol == RESP2:
        reply.array(1 + len(table.rows))
        reply.integer(table.total)
        yield from mapped_in_turns(table.rows, lambda row: write_fields(reply, row[1]))
        return
    reply.map(5)
    reply.simple(b"attributes")
    reply.array(0)
    reply.simple(b"format")
    reply.simple(b"STRING")
    reply.simple(b"results")
    reply.array(len(table.rows))
    yield from mapped_in_turns(table.rows, lambda row: _write_result(reply, row[1]))
    reply.simple(b"total_results")
    reply.integer(table.total)
    reply.simple(b"warning")
    reply.array(0)


def _write_result(reply: ReplyBuffer, fields: Fields) -> None:
    reply.map(2)
    reply.simple(b"extra_attributes")
    write_fields(reply, fields)
    reply.simple(b"values")
    reply.array(0)


def write_fields(reply: ReplyBuffer, fields: Fields) -> None:
    PROGRESS.step()
    reply.map(len(fields))
    for name, value in fields.items():
        reply.bulk(name)
        _write_value(reply, value)


def _write_value(reply: ReplyBuffer, value: Value) -> None:
    if value is None:
        reply.null()
    elif isinstance(value, tuple):
        reply.array(len(value))
        for member in value:
            PROGRESS.step()
            _write_value(reply, member)
    else:
        reply.bulk(value.text if isinstance(value, Selection) else to_text(value))
