"""The append-only file has the whole replication stream, and so also the messages that were published long ago."""

import pytest

from tests.support.scripted_node import ScriptedWorld
from trivet_node.server.connections import shared_events


@pytest.mark.parametrize("prefix", ["", "S"])
def test_a_load_does_not_deliver_old_messages_again(prefix):
    """Sentinels subscribe during a load. An old hello message would make them name a former primary."""
    world = ScriptedWorld()
    node = world.start()
    replica = world.start(primary=node)
    replica.wait_for(node)
    node.run(f"{prefix}PUBLISH news old")
    node.run("SET key 1")
    assert any(b"news" in data for name, data in node.storage.files().items() if "incr" in name)
    subscriber = node.connect()
    subscriber.run(f"{prefix}SUBSCRIBE news")
    assert node.run("DEBUG LOADAOF") == b"OK"
    assert b"old" not in subscriber.send("PING\r\n")
    world.close()


@pytest.mark.parametrize("shared", [b"", b"Ex"], ids=["own setting", "setting in the file"])
def test_a_load_does_not_repeat_the_events_of_old_writes(shared):
    """An application that reacts to `del` or `set` would do all its work again."""
    world = ScriptedWorld()
    node = world.start()
    # As after a CONFIG SET through a proxy.
    node.server.replication.shared_events.shared = shared
    node.run("CONFIG SET notify-keyspace-events KEAn")
    shared_events.tick(node.server)
    node.run("SET old 1")
    subscriber = node.connect()
    subscriber.run("PSUBSCRIBE __key*")
    assert node.run("DEBUG LOADAOF") == b"OK"
    assert b"old" not in subscriber.send("PING\r\n")
    node.run("SET fresh 1")
    assert b"fresh" in subscriber.send("PING\r\n")
    world.close()
