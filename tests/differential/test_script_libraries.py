"""cjson, cmsgpack, struct and bit with random values, compared with redis-server."""

import random
from collections.abc import Iterator
from typing import Final

import pytest

from tests.differential.harness.peers import EnginePeer, SocketPeer, connected_peers
from tests.support.lua_inputs import CALLS, DESCRIBE
from tests.support.processes import start_redis_server

pytestmark = pytest.mark.long

CASES: Final = 250


@pytest.fixture(scope="module")
def sides(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[EnginePeer, SocketPeer]]:
    with start_redis_server(tmp_path_factory.mktemp("libraries")) as server, connected_peers(server) as peers:
        yield peers


def assert_same(sides: tuple[EnginePeer, SocketPeer], body: str, cases: list[bytes]) -> None:
    script = DESCRIBE.replace("BODY", body)
    ours, real = (side.call("EVAL", script, 0, *cases) for side in sides)
    assert len(real.items()) == len(cases), real
    for case, one, other in zip(cases, ours.items(), real.items(), strict=True):
        assert one == other, (body, case)


@pytest.mark.parametrize("body", CALLS)
def test_results_and_errors_are_the_same(sides: tuple[EnginePeer, SocketPeer], body: str) -> None:
    rng = random.Random(body)
    assert_same(sides, body, [CALLS[body](rng) for _ in range(CASES)])


# The layout of a table shows in the order of pairs(), and in its length after a hole.
LAYOUT: Final = "local t = %s(given) local keys = {} for k in pairs(t) do keys[#keys + 1] = tostring(k) end t[2] = nil "
ODD_JSON: Final = [
    *b"-0 [-0] -0.0 0x1F 0x 0x.8p1 +1 01 -01 1. 1.e2 -.5 .5 - 1e 1e+ 1E-2 1e999 -1e999 1e-999 nan -NaN nan(1)".split(),
    *b"Infinity -inf infi nul TRUE 18446744073709551617 9007199254740993 9223372036854775808 [1,] [,1] {,} [}".split(),
    *rb'"\u0000" "\u00e9" "\uD83D\uDE00" "\udc00" "\ud800\u0041" "\U0041" "\ "\" "a\/" {"a":1,"a":null} {1:2}'.split(),
    *(b"", b"\0", b"1\0", b"12\0x", b'["a\0"]', b'{"\xff\xc3":"\x80\n\t\\n\xfe"}', b"\xef\xbb\xbf1"),
    b'"' + b"\xff\\n" * 30_000 + b'"',
    b"[" + b",".join(b'{"k%d":[%d,null]}' % (number, number) for number in range(1500)) + b"]",
]
ODD_PACKS: Final = [
    bytes.fromhex(text)
    for text in (
        *("a2ff80", "81a1ffa1fe", "820101c302", "83010102c00103", "93c001c0", "c0c0", "ca80000000", "91ca80000000"),
        *("81c001", "81c0", "81c091", "81ca7fc0000001", "8191019102", "81818001820102a16180", "9001a1619102c0"),
        *("cfffffffffffffffff", "d37fffffffffffffff", "c40161", "d40101", "ddffffffff01", "dbffffffff61", ""),
        "dc0bb8" + "81a16191c3" * 3000,
    )
]


@pytest.mark.parametrize(
    ("body", "cases"),
    [
        ("return cjson.decode(given)", ODD_JSON),
        ("local json = cjson.new() json.decode_invalid_numbers(false) return json.decode(given)", ODD_JSON),
        ("return (cjson.encode(cjson.decode(given)))", ODD_JSON),
        ("return (cjson.encode(given))", [bytes([code]) for code in range(256)]),
        ("return #cjson.decode(given)", [b"[" * depth + b"]" * depth for depth in (1000, 1001)]),
        (
            LAYOUT % "cjson.decode" + "return keys, #t",
            [b"[1,2,3]", b"[1,2,3,4,5]", b"{%s}" % b",".join(b'"k%d":1' % number for number in range(1200))],
        ),
        (LAYOUT % "cmsgpack.unpack" + "return keys, #t", [b"\x93\1\2\3", b"\x95\1\xc0\3\xc0\5", b"\x83\3\1\2\1\1\1"]),
        ("return cmsgpack.unpack(given)", ODD_PACKS),
        ("return cmsgpack.unpack_limit(given, 2)", ODD_PACKS),
        ("return select('#', cmsgpack.unpack(given))", [b"\1" * 7999, b"\1" * 8000, b"\x90" * 7998, b"\x90" * 7999]),
        (
            "return #cmsgpack.unpack(given)",
            [head * depth + b"\1" for head in (b"\x91", b"\x81\1") for depth in (3999, 4000)],
        ),
        ("return select('#', struct.unpack(given, given))", [b"b" * count for count in (7996, 7997, 7998, 9000)]),
        (
            "local t, call = {}, redis.call for i = 1, 7999 do t[i] = i end call('DEL', 'l') "
            "t[500] = loadstring('return ' .. given)() "
            "return call('RPUSH', 'l', unpack(t)), redis.pcall('RPUSH', 'l', unpack(t, 1, 7998)), "
            "pcall(call, 'GET', unpack(t, 1, 300)), call == redis.call, call('LRANGE', 'l', 498, 500)",
            [b"0.5", b"'a'", b"{}", b"true"],
        ),
        ("local n = -tonumber(given) return struct.pack('dfs', n, n, n), redis.sha1hex(n)", [b"0", b"-0", b"1"]),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_odd_inputs_give_the_same(sides: tuple[EnginePeer, SocketPeer], body: str, cases: list[bytes]) -> None:
    assert_same(sides, body, cases)


TOO_MANY: Final = pytest.mark.xfail(strict=True, reason="lupa passes at most 7,997 arguments to a Python function")


@pytest.mark.parametrize("count", [7997, pytest.param(7998, marks=TOO_MANY)])
def test_a_helper_forwards_a_long_list_to_a_command(sides: tuple[EnginePeer, SocketPeer], count: int) -> None:
    body = (
        "local function forward(...) return redis.call(...) end "
        "local t = {} for i = 1, given - 2 do t[i] = i end "
        "return forward('DEL', 'l') * 0 + forward('RPUSH', 'l', unpack(t))"
    )
    assert_same(sides, body, [b"%d" % count])
