"""Turns a large value into ordinary commands, in pieces that each keep a server busy for some milliseconds. No I/O.

All targets of a restore know these commands. Only the time at which a stream's consumer was last seen has no command.
So a stream begins with a RESTORE of as many consumers as one request may have.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from trivet_node.persistence.aof_streams import stream_commands
from trivet_node.persistence.dump import dump_value
from trivet_node.persistence.rdb_types import format_of
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.hashes import Hash
from trivet_node.values.json.documents import JsonDocument
from trivet_node.values.json.sizes import tree_bytes
from trivet_node.values.json.text import json_text
from trivet_node.values.lists import List
from trivet_node.values.sets import Set
from trivet_node.values.sizes import memory_bytes
from trivet_node.values.stream_groups import Group
from trivet_node.values.streams import Stream
from trivet_node.values.value import as_value
from trivet_node.values.zsets import SortedSet

Command = list[bytes]

# A value with more memory is large. A server only has to copy a string, so that can be much longer.
LARGE_BYTES: Final = 512 * 1024
LARGE_STRING_BYTES: Final = 8 * 1024 * 1024
# A piece ends with the command that reaches one of these limits.
PIECE_WORDS: Final = 4000
PIECE_BYTES: Final = 256 * 1024
# The most groups, consumers and pending entries in the RESTORE of a stream.
_FIRST_ITEMS_MAX: Final = 10_000
# The commands that add any number of elements, and the words of one element.
_ELEMENT_WORDS: Final = {b"RPUSH": 1, b"SADD": 1, b"ZADD": 2, b"HMSET": 2}
# Servers differ in how they read other names in a path.
_PLAIN_NAME: Final = re.compile(r'[^"\\\x00-\x1f]+')
# One example of each command that a class of values needs. `@` stands for the key.
_EXAMPLES: Final[dict[type, tuple[str, ...]]] = {
    bytes: ("APPEND @ a",),
    List: ("RPUSH @ a",),
    Set: ("SADD @ a",),
    SortedSet: ("ZADD @ 0 a",),
    Hash: ("HMSET @ a a",),
    ExpiringHash: ("HMSET @ a a", "HPEXPIREAT @ 1 FIELDS 1 a"),
    JsonDocument: ("JSON.SET @ $ 0", "JSON.ARRAPPEND @ $ 0"),
    Stream: (
        *("XADD @ 1 a a", "XGROUP CREATE @ a 0", "XGROUP CREATECONSUMER @ a a", "XCLAIM @ a a 0 1"),
        *("XDEL @ 1", "XTRIM @ MAXLEN 0", "XSETID @ 1"),
    ),
}


def is_large(value: object) -> bool:
    return memory_bytes(value) > (LARGE_STRING_BYTES if isinstance(value, bytes) else LARGE_BYTES)


def example_commands(key: bytes, value_class: type) -> list[Command]:
    """Return one of each command that the pieces of such a value can have."""
    return [[key if word == "@" else word.encode() for word in each.split()] for each in _EXAMPLES[value_class]]


def pieces_of(key: bytes, value: object) -> Iterator[list[Command]]:
    """Yield the commands that create a key which does not exist. The first piece creates it."""
    piece: list[Command] = []
    words = size_bytes = 0
    for command, command_bytes in _with_sizes(_commands(key, value)):
        piece.append(command)
        words += len(command)
        size_bytes += command_bytes
        if words >= PIECE_WORDS or size_bytes >= PIECE_BYTES:
            yield piece
            piece, words, size_bytes = [], 0, 0
    if piece:
        yield piece


def _with_sizes(commands: Iterable[Command]) -> Iterator[tuple[Command, int]]:
    """Yield each command with its bytes. One that is too long for a piece becomes a command for each element."""
    for command in commands:
        size_bytes = sum(map(len, command))
        if size_bytes > PIECE_BYTES and (step := _ELEMENT_WORDS.get(command[0])):
            for start in range(2, len(command), step):
                single = command[:2] + command[start : start + step]
                yield single, sum(map(len, single))
        else:
            yield command, size_bytes


def _commands(key: bytes, value: object) -> Iterator[Command]:
    if isinstance(value, bytes):
        return ([b"APPEND", key, value[start : start + PIECE_BYTES]] for start in range(0, len(value), PIECE_BYTES))
    if isinstance(value, Stream):
        return _stream_commands(key, value)
    if isinstance(value, JsonDocument):
        return _json_commands(key, b"$", value.root())
    typed = as_value(value)
    return format_of(typed).commands(key, typed)


def _stream_commands(key: bytes, stream: Stream) -> Iterator[Command]:
    first = _first_groups(stream)
    commands = stream_commands(key, stream)
    # The first command takes long to compute. That must not happen between two pieces, while the key can expire.
    command = next(commands)
    yield [b"RESTORE", key, b"0", dump_value(first, EncodingLimits(), False)]
    yield command
    for command in commands:
        match command:
            case [b"XGROUP", b"CREATE", _, group, *_]:
                is_done = group in first.groups
            case [b"XGROUP", b"CREATECONSUMER", _, group, consumer] | [b"XCLAIM", _, group, consumer, *_]:
                is_done = group in first.groups and consumer in first.groups[group].consumers
            case _:
                is_done = False
        if not is_done:
            yield command


def _first_groups(stream: Stream) -> Stream:
    """Return a stream without entries, but with some groups, and some consumers with all their pending entries."""
    first = Stream()
    # Newer servers let no group have read more entries than were added.
    first.entries_added = stream.entries_added
    groups = stream.groups_by_name()[:_FIRST_ITEMS_MAX]
    room = _FIRST_ITEMS_MAX - len(groups)
    for name, group in groups:
        copy = Group(group.last_id, group.entries_read)
        for consumer in group.consumers.values():
            if len(consumer.pending) < room:
                room -= 1 + len(consumer.pending)
                owner = copy.add_consumer(consumer.name, consumer.seen_ms)
                for entry_id in consumer.pending.keys():  # noqa: SIM118 (no dict)
                    pending = group.find(entry_id)
                    assert pending is not None
                    copy.assign(entry_id, None, owner, pending.delivered_ms, pending.deliveries)
        first.add_group(name, copy)
    return first


def _json_commands(key: bytes, path: bytes, tree: object) -> Iterator[Command]:
    """Yield the commands that set the value at `path`, in the order of its members."""
    if isinstance(tree, dict) and _is_large_tree(tree) and all(map(_PLAIN_NAME.fullmatch, tree)):
        yield [b"JSON.SET", key, path, b"{}"]
        for name, member in tree.items():
            yield from _json_commands(key, b'%b["%b"]' % (path, name.encode()), member)
    elif isinstance(tree, list) and _is_large_tree(tree):
        yield [b"JSON.SET", key, path, b"[]"]
        yield from _array_commands(key, path, tree)
    else:
        yield [b"JSON.SET", key, path, json_text(tree)]


def _array_commands(key: bytes, path: bytes, elements: list[object]) -> Iterator[Command]:
    texts: list[bytes] = []
    size_bytes = 0
    for index, element in enumerate(elements):
        is_long = _is_large_tree(element)
        texts.append(b"null" if is_long else json_text(element))
        size_bytes += len(texts[-1])
        if is_long or len(texts) >= PIECE_WORDS or size_bytes >= PIECE_BYTES or index == len(elements) - 1:
            yield [b"JSON.ARRAPPEND", key, path, *texts]
            texts, size_bytes = [], 0
        if is_long:
            yield from _json_commands(key, b"%b[%d]" % (path, index), element)


def _is_large_tree(tree: object) -> bool:
    return tree_bytes(tree) > PIECE_BYTES
