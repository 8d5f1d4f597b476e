"""`cluster-secret` with real nodes, as docs/security.md describes it."""

import itertools
from pathlib import Path

import pytest
import redis

from tests.support.cluster_processes import info, is_ok, nodes, start_node
from tests.support.clusters import form_cluster
from tests.support.processes import HOST, wait_until
from tests.support.writer import KEYS, Writer

pytestmark = pytest.mark.long

TIMEOUT_S = 60
PATIENT = ("--cluster-node-timeout", "15000")
STEPS = [
    ("cluster-secret-required", "no", "cluster-secret", "sesame-1"),
    ("cluster-secret-required", "yes"),
    ("cluster-secret", "sesame-2", "cluster-secret-previous", "sesame-1"),
    ("cluster-secret-previous", ""),
]


@pytest.mark.linux("/proc")
def test_a_secret_is_introduced_and_changed_under_writes(tmp_path):
    with nodes(tmp_path, 3, *PATIENT, "--slowlog-log-slower-than", "0", "--loglevel", "debug") as members:
        form_cluster(members)
        with Writer(members[0].port) as writer, redis.Redis(HOST, members[1].port).pubsub() as listener:
            listener.subscribe("news")
            assert listener.get_message(timeout=TIMEOUT_S)["type"] == "subscribe"
            for step, member in itertools.product(STEPS, members):
                with redis.Redis(HOST, member.port) as client:
                    requests = client.pipeline(transaction=False).config_set(*step).publish("news", member.port)
                    logged = repr(requests.slowlog_get().execute())
                assert "cluster-secret" in logged
                assert "sesame" not in logged
                assert int(listener.get_message(timeout=TIMEOUT_S)["data"]) == member.port
            wait_until(lambda: len(writer.expected) > KEYS // 2 or writer.failure, TIMEOUT_S, "some lists")
            writer.stop()
            writer.check()
        assert not any(word in member.log() for member in members for word in ("sesame", "Refused", "Traceback"))
        with start_node(tmp_path, *PATIENT, "--cluster-secret", "sesame-2") as new:
            new.call("CLUSTER", "MEET", HOST, members[0].port)
            wait_until(lambda: is_ok(new), TIMEOUT_S, "a node with the new secret has joined")
            assert b"sesame" not in Path(f"/proc/{new.pid}/cmdline").read_bytes()


def test_a_node_without_the_secret_gets_no_message(tmp_path):
    with nodes(tmp_path, 2, *PATIENT, "--cluster-secret", "sesame") as closed, start_node(tmp_path, *PATIENT) as other:
        other.call("CLUSTER", "MEET", HOST, closed[0].port)
        closed[1].call("CLUSTER", "MEET", HOST, other.port)
        wait_until(lambda: all("another secret, or none" in node.log() for node in closed), TIMEOUT_S, "refusals")
        assert [info(node)["cluster_stats_messages_received"] for node in (*closed, other)] == ["0"] * 3
