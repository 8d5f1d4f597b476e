"""What waits to be written to the append-only file."""

from random import Random

from trivet_node.persistence.aof_buffer import AofBuffer
from trivet_wire.replies import encode_command


def test_entries_of_all_sizes_keep_their_order_and_follow_their_time() -> None:
    random, buffer = Random(1), AofBuffer()
    stamped: list[bytes] = []
    later: list[bytes] = []
    for step in range(2000):
        action = random.choices(["append", "stamp", "failed write", "write"], [12, 3, 1, 1])[0]
        if action == "append":
            size, count = random.choices([(1, 1), (2000, 3), (40_000, 1), (30_000, 20)], [30, 10, 5, 1])[0]
            for number in range(count):
                later.append(encode_command([b"SET", b"%d:%d" % (step, number), bytes(size)]))
                buffer.append(later[-1])
        elif action == "stamp":
            line = random.choice([b"", b"#ms:%d\r\n" % step])
            buffer.stamp(line)
            stamped, later = [*stamped, line, *later], []
        else:
            assert b"".join(buffer.chunks()) == b"".join(stamped + later)
        if action == "write":
            buffer.clear()
            stamped, later = [], []
        assert buffer.size_bytes == sum(map(len, stamped + later))
        assert bool(buffer) == any(stamped + later)
        assert buffer.lacks_time() == bool(later)
