"""The nodes keep the value of notify-keyspace-events that an application has set through a proxy."""

import pytest

from tests.support.tunnels import Scene
from trivet_node.server.connections import shared_events

NAME = "notify-keyspace-events"


def replicated():
    scene = Scene()
    scene.add_replica()
    return scene


def on_replica(scene):
    scene.wait(100)
    scene.end_burst()
    return scene.replication.replica.run(f"CONFIG GET {NAME}")[1]


def test_a_replica_adds_the_shared_classes_to_its_own_and_drops_only_those():
    scene = replicated()
    scene.replication.replica.run(f"CONFIG SET {NAME} Kg")
    client = scene.connect()
    for value, expected in [("Ex", b"gxKE"), ("E$", b"g$KE"), ("", b"gK")]:
        assert client.send(f"CONFIG SET {NAME} '{value}'") == [b"OK"]
        assert on_replica(scene) == expected


def test_a_direct_client_changes_the_replica_only_while_a_value_is_shared():
    scene = replicated()
    scene.node.run(f"CONFIG SET {NAME} Kg")
    assert on_replica(scene) == b""
    scene.connect().send(f"CONFIG SET {NAME} Ex")
    assert on_replica(scene) == b"xE"
    for value in ("", "Kg"):
        scene.node.call("CONFIG", "SET", NAME, value)
        assert on_replica(scene) == b""


def test_the_value_waits_for_the_end_of_a_pause():
    scene = replicated()
    scene.node.run("CLIENT PAUSE 10000 WRITE")
    assert scene.connect().send(f"CONFIG SET {NAME} Ex") == [b"OK"]
    assert on_replica(scene) == b""
    scene.node.run("CLIENT UNPAUSE")
    assert on_replica(scene) == b"xE"


@pytest.mark.parametrize("line", ["PING trivet-eventsEx", f"CONFIG SET {NAME} Ex maxmemory nonsense"])
def test_other_requests_set_nothing(line):
    scene = replicated()
    scene.connect().send(line)
    assert on_replica(scene) == scene.node.run(f"CONFIG GET {NAME}")[1] == b""


def test_a_snapshot_with_unknown_classes_changes_nothing():
    node = Scene().node
    node.run(f"CONFIG SET {NAME} Kg")
    shared_events.load(node.server, {b"trivet-events": b"E\xff"})
    assert node.run(f"CONFIG GET {NAME}")[1] == b"gK"
