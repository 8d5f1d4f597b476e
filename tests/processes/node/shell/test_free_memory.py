"""Free memory goes back to the system in steps."""

import subprocess
import sys

import pytest

from tests.support.processes import start_trivet_node, wait_until
from trivet_node.system.free_memory import Surplus
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

MB = 1024 * 1024

# It fills 75 MB, frees nearly all of it in a mixed order, and prints the released MB and the number of steps.
_PROGRAM = """
from trivet_node.system.free_memory import FreeMemory
from trivet_node.system.process import memory_info

memory = FreeMemory()
values = [bytes([number % 251]) * 1500 for number in range(50_000)]
kept = values[::10_000]
del values[::2]
del values[:]
full = memory_info()["used_memory"]
steps = 1
while memory.release_some():
    steps += 1
print(full - memory_info()["used_memory"] >> 20, steps)
assert kept == [bytes([number % 251]) * 1500 for number in range(0, 50_000, 10_000)]
"""

# It fills 60 MB with tuples, frees them in a mixed order, and prints how many MB stay in use.
_TUPLES_PROGRAM = """
import random
from trivet_node.system.free_memory import FreeMemory
from trivet_node.system.process import memory_info

memory = FreeMemory()
order = list(range(1_000_000))
random.Random(1).shuffle(order)
before = memory_info()["used_memory"]
tuples = [(number,) for number in order]
for number in order:
    tuples[number] = None
del tuples
while memory.release_some():
    pass
print(memory_info()["used_memory"] - before >> 20)
"""

# It logs a slow command at each 10,000 of a million objects, frees the objects, and prints how many MB stay in use.
_SLOW_LOG_PROGRAM = """
from trivet_node.metrics.slowlog import SlowEntry, SlowLog
from trivet_node.system.free_memory import FreeMemory
from trivet_node.system.process import memory_info

memory, log = FreeMemory(), SlowLog()
before = memory_info()["used_memory"]
values = []
for number in range(1_000_000):
    values.append(b"value %d" % number)
    if number % 10_000 == 0:
        log.add(SlowEntry(0, 0, [b"GET", b"k%d" % number], address=f"host:{number}", name=b"%d" % number), 128)
del values
log.renew()
while memory.release_some():
    pass
print(memory_info()["used_memory"] - before >> 20)
assert [entry.arguments for entry in log.latest(1)] == [[b"GET", b"k990000"]]
"""


def run(program: str) -> list[int]:
    """Return the numbers that a program prints. Free memory of the test process may be in small pieces."""
    output = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=True)
    return [int(word) for word in output.stdout.split()]


def test_free_memory_returns_to_the_system_in_steps() -> None:
    released_mb, steps = run(_PROGRAM)
    assert released_mb > 40
    assert steps > 2


def test_deleted_objects_that_python_keeps_hold_no_memory() -> None:
    assert run(_TUPLES_PROGRAM)[0] < 10


def test_the_slow_log_keeps_no_free_memory() -> None:
    assert run(_SLOW_LOG_PROGRAM)[0] < 10


def test_a_node_returns_the_free_memory_between_its_values(tmp_path) -> None:
    def resident_bytes():
        return int(info_fields(node.call("INFO", "memory"))["used_memory_rss"])

    with start_trivet_node(tmp_path, "--enable-debug-command", "yes") as node:
        node.call("DEBUG", "POPULATE", 1000, "key", 100_000)
        kept, full_bytes = node.call("GET", "key:509"), resident_bytes()
        node.call("DEL", *[f"key:{number}" for number in range(1000) if number % 10 != 9])
        wait_until(lambda: resident_bytes() < full_bytes - 60 * MB, 30, "the process shrinks")
        assert node.call("GET", "key:509") == kept


@pytest.mark.parametrize(
    ("resident_mb", "used_mb", "traffic_mb", "is_due"),
    [(400, 160, 10, True), (400, 160, 500, False), (60, 5, 0, False), (2200, 2000, 0, False)],
)
def test_a_surplus_stays_if_it_is_small_or_soon_needed(resident_mb, used_mb, traffic_mb, is_due) -> None:
    assert Surplus(40 * MB).is_due(resident_mb * MB, used_mb * MB, traffic_mb * MB) == is_due


def test_what_a_release_has_left_is_rarely_tried_again() -> None:
    surplus = Surplus(40 * MB)
    surplus.released(400 * MB, 100 * MB)
    assert [surplus.is_due(400 * MB, 100 * MB, 0) for _ in range(60)] == [False] * 59 + [True]


def test_gaps_that_new_data_have_filled_do_not_hide_a_later_surplus() -> None:
    surplus = Surplus(40 * MB)
    surplus.released(400 * MB, 100 * MB)
    assert not surplus.is_due(400 * MB, 350 * MB, 0)
    assert surplus.is_due(500 * MB, 350 * MB, 0)
