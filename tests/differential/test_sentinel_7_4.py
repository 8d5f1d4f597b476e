"""What sentinels have gained since Redis 7.0, compared with a redis-sentinel 7.4."""

import re

import pytest

from tests.differential.harness.conversations import converse
from tests.differential.harness.peers import SocketPeer
from tests.support.processes import HOST, start_redis_sentinel, start_sentinel
from tests.support.tools import REPORTED_REDIS, conda_program
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

_LINES = (f"sentinel monitor m {HOST} 1 2", "sentinel resolve-hostnames no")
# The arguments of SENTINEL CONFIG, in this order.
_CONFIG = """
GET * | GET loglevel announce-port announce-* nope LOGLEVEL | GET | SET | SET a | SET loglevel | FOO a b
SET loglevel x | SET loglevel WARNING | GET loglevel | SET announce-port 1 Announce-port 2 | SET announce-port 1 foo 2
SET announce-port 1 foo | SET announce-port 1 loglevel | SET announce-port 1 loglevel x | SET announce-port 70000
GET * | SET announce-port 3 loglevel nothing announce-hostnames YES sentinel-user u | GET * | SET loglevel notice"""


@pytest.fixture(scope="module")
def sentinels(tmp_path_factory):
    directory, program = tmp_path_factory.mktemp("sentinels"), str(conda_program(*REPORTED_REDIS))
    with start_sentinel(directory, *_LINES) as ours, start_redis_sentinel(directory, *_LINES, program=program) as real:
        yield ours, real


def _by_name(rows):
    """Return the rows of COMMAND without an order: that of Redis is random."""
    return {row[0]: [*row[1:9], _by_name(row[9])] for row in rows}


def test_all_commands_have_the_same_rows(sentinels):
    ours, real = (_by_name(server.call("COMMAND")) for server in sentinels)
    # The arity is that of Valkey 9, which has COORDINATED.
    real[b"sentinel"][-1][b"sentinel|failover"][0] = -3
    assert ours == real


def test_config_takes_several_options(sentinels):
    for arguments in re.split(r" \| |\n", _CONFIG.strip()):
        ours, real = (converse(server, [f"SENTINEL CONFIG {arguments}"], resp3=True) for server in sentinels)
        assert ours == real, arguments


def test_info_has_every_field_in_its_order(sentinels):
    ours, real = (info_fields(server.call("INFO")) for server in sentinels)
    assert [name for name in ours if name in real] == list(real)
    assert ours["listener0"] == f"name=tcp,bind={HOST},port={sentinels[0].port}"


def test_info_counts_what_clients_do(sentinels):
    lines = ["ACL SETUSER u on nopass +info +subscribe", "INFO", "AUTH a b", "AUTH u x", "ROLE", "ROLE", "SUBSCRIBE c"]
    names = ["total_net_input_bytes", "total_reads_processed", "total_error_replies"]
    names += [f"acl_access_denied_{reason}" for reason in ("auth", "cmd", "channel")]
    growth = []
    for server in sentinels:
        peer = SocketPeer(server)
        peer.connect(1)
        replies = [peer.call(*line.split()) for line in [*lines, "INFO"]]
        peer.close()
        before, after = info_fields(replies[1].value), info_fields(replies[-1].value)
        growth.append({name: int(after[name]) - int(before[name]) for name in names})
        assert int(after["total_net_output_bytes"]) > int(before["total_net_output_bytes"]) + len(replies[1].value)
        assert int(after["eventloop_cycles"]) > int(before["eventloop_cycles"])
    # Redis also counts the reads that find earlier connections closed.
    assert growth[0].pop("total_reads_processed") == 6 <= growth[1].pop("total_reads_processed")
    assert growth[0] == growth[1]


def test_client_info_has_every_field(sentinels):
    ours, real = (converse(server, ["CLIENT NO-EVICT on", "CLIENT INFO"])[1].value for server in sentinels)
    assert re.findall(rb"(\S+?)=", ours) == re.findall(rb"(\S+?)=", real)
    assert re.findall(rb"flags=\w+", ours) == re.findall(rb"flags=\w+", real) == [b"flags=e"]


def test_the_log_level_applies_at_once_and_survives_a_restart(tmp_path):
    with start_sentinel(tmp_path, "loglevel warning") as sentinel:
        for level, name in (("notice", "shown"), ("nothing", "hidden")):
            assert sentinel.call("SENTINEL", "CONFIG", "SET", "loglevel", level) == b"OK"
            sentinel.call("SENTINEL", "MONITOR", name, HOST, 1, 2)
        assert re.findall(r"\+monitor master (\w+)", sentinel.log()) == ["shown"]
        for level in (b"nothing", b"notice"):
            sentinel.call("SENTINEL", "CONFIG", "SET", "loglevel", level)
            sentinel.stop()
            sentinel.start()
            assert sentinel.call("SENTINEL", "CONFIG", "GET", "loglevel") == [b"loglevel", level]
