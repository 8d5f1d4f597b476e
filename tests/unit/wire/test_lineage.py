import pytest

from trivet_wire.lineage import Position, contains


def lineage(text):
    return [Position(word[0], int(word[1:])) for word in text.split()]


@pytest.mark.parametrize(
    ("whole", "part", "expected"),
    [
        ("a100", "a100", True),
        ("a180", "a100", True),
        ("a100", "a114", True),
        ("a100", "a115", False),
        ("a100", "b100", False),
        ("b200 a100", "a90", True),
        ("b200 a100", "a180", False),
        ("a900", "b200 a100", False),
        ("c300 b200 a100", "a100", True),
        ("a180", "c100 b100 a100", True),
        ("a50", "b100 a100", False),
        ("c300 a100", "b100 a100", True),
        ("c300 a100", "b200 a100", False),
        ("a900", "b101 a100", False),
        ("a900", "c115 b101 a100", False),
        ("a100", "", False),
        ("", "a100", False),
    ],
)
def test_contains(whole, part, expected):
    assert contains(lineage(whole), lineage(part)) is expected
