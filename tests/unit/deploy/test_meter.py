"""How the tools show long work, and how long they wait for a node that loads or copies."""

import io

import pytest
import trio

from trivet_client import Options
from trivet_deploy.admin.cluster import formation, membership
from trivet_deploy.admin.cluster.formation import Member, NotReady, Progress, Roster
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem
from trivet_deploy.admin.queries.connection import ServerConnection
from trivet_deploy.meter import Meter
from trivet_deploy.tables import Terminal
from trivet_wire.addresses import Address

PRIMARY, REPLICA = Address("127.0.0.1", 1), Address("127.0.0.1", 2)
END_S = 200
NO_MEMBER = {"replication_mode": "sync", "sync_state": "active", "sync_is_member": 0}


def test_a_line_every_five_seconds_and_none_for_quick_work():
    output = io.StringIO()
    meter = Meter(Terminal(file=output, force_terminal=False), iter([0, 4.9, 100, 104, 105, 109, 110]).__next__)
    for times in (2, 5):
        with meter:
            for done in range(times):
                meter.show("copying", done * 1000, 9000 * (done < 4))
    assert output.getvalue() == "copying: 2.0 kB of 9.0 kB\ncopying: 4.0 kB\n"


def test_a_bar_on_a_terminal_shows_names_as_they_are():
    output = io.StringIO()
    with Meter(Terminal(file=output, force_terminal=True, width=100, _environ={})) as meter:
        meter.show("the key [bold]{a}\a", 1500, 3000, "keys")
    assert all(text in output.getvalue() for text in ("the key [bold]{a}\\x07", "━", "1,500 of 3,000 keys"))


@pytest.fixture
def copy(monkeypatch):
    """Let a replica's copy advance until `stop_s`. It then fails, or succeeds at END_S. Return a meter and its text."""

    def arrange(phase, stop_s):
        async def call(server, *request):
            now_s = trio.current_time()
            done = int(min(now_s, stop_s))
            if request[0] == "CLUSTER":
                return b"%b 127.0.0.1:2@3 myself,slave %b 0 0 0 connected\n" % (b"a" * 40, b"b" * 40)
            fields = {"role": "slave", "master_host": PRIMARY.host, "master_port": 1, "master_link_status": "down"}
            if now_s >= END_S == stop_s:
                fields["master_link_status"] = "up"
            elif phase == "writes" and server.address == PRIMARY:
                fields = {"master_repl_offset": END_S + int(now_s)}
            elif phase == "writes":
                # From `stop_s` on, the replica still works, but only as fast as its primary.
                fields |= {"master_link_status": "up", "master_repl_offset": done + int(now_s), **NO_MEMBER}
            elif server.address == PRIMARY:
                fields = {
                    "saves": {"current_save_keys_processed": done, "current_save_keys_total": END_S},
                    "loads": {"loading_loaded_bytes": done, "loading_total_bytes": END_S},
                }.get(phase, {})
            elif phase == "sends" and now_s < stop_s:
                fields |= {"master_sync_in_progress": 1, "master_sync_read_bytes": done, "master_sync_total_bytes": -1}
            return "".join(f"{name}:{value}\r\n" for name, value in fields.items()).encode()

        monkeypatch.setattr(ServerConnection, "call", call)
        output = io.StringIO()
        return Meter(Terminal(file=output, force_terminal=False), trio.current_time), output

    return arrange


async def as_up(meter):
    await formation.wait_until_ready(
        Roster((Member(str(REPLICA), REPLICA),), (), False, progress=Progress(meter=meter)), 30
    )


async def as_add_node(meter):
    cluster = ClusterConnections(PRIMARY, Options())
    cluster.meter = meter
    await membership.replicate(cluster, REPLICA, "b" * 40)


@pytest.mark.parametrize("wait", [as_up, as_add_node])
@pytest.mark.parametrize(
    ("phase", "line"),
    [
        ("sends", "receive its primary's data: {} bytes"),
        ("saves", "get its primary's snapshot: {} of 200 keys"),
        ("loads", "follow its primary, which loads its files: {} bytes of 200 bytes"),
    ],
)
async def test_the_wait_lasts_while_a_copy_advances(autojump_clock, copy, wait, phase, line):
    meter, output = copy(phase, END_S)
    await wait(meter)
    lines = output.getvalue().splitlines()
    assert END_S // 6 <= len(lines) <= END_S // 5
    assert lines[0] in [f"waiting for {REPLICA} to {line.format(done)}" for done in (5, 6)]


@pytest.mark.parametrize(("wait", "timeout_s"), [(as_up, 30), (as_add_node, 20)])
@pytest.mark.parametrize("phase", ["sends", "saves"])
async def test_the_wait_ends_if_a_copy_has_stopped(autojump_clock, copy, wait, timeout_s, phase):
    with pytest.raises((NotReady, ClusterProblem), match="not in sync"):
        await wait(copy(phase, 50)[0])
    assert trio.current_time() == pytest.approx(50 + timeout_s, abs=2)


@pytest.mark.parametrize("wait", [as_up, as_add_node])
async def test_the_wait_lasts_while_a_replica_catches_up_with_the_writes_since_its_copy(autojump_clock, copy, wait):
    meter, output = copy("writes", END_S)
    await wait(meter)
    assert trio.current_time() >= END_S
    assert output.getvalue().startswith(f"waiting for {REPLICA} to catch up with its primary: ")


@pytest.mark.parametrize(("wait", "timeout_s"), [(as_up, 30), (as_add_node, 20)])
async def test_the_wait_ends_if_a_replica_comes_no_closer(autojump_clock, copy, wait, timeout_s):
    with pytest.raises((NotReady, ClusterProblem), match="no member"):
        await wait(copy("writes", 50)[0])
    assert trio.current_time() == pytest.approx(50 + timeout_s, abs=2)
