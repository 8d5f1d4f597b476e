"""The rules by which forming, `status`, backups, the kit and drills decide that servers are ready."""

import pytest
from attrs import evolve

from trivet_client import Options
from trivet_deploy.admin.backup.layout import Servers
from trivet_deploy.model import readiness
from trivet_deploy.model.sample import ServerSample, read_node, read_role
from trivet_wire.addresses import Address

HERE = Address("127.0.0.1", 1)
NODES = """\
a :1@11 myself,master - 0 0 1 connected 0-99
b :2@12 master - 0 1 2 connected 100-16383
c :3@13 slave a 0 1 1 connected
d :4@14 slave b 0 1 2 connected
"""


def seeing(old="", new="", state=b"ok"):
    cluster = b"cluster_state:%b\r\ncluster_known_nodes:4\r\n" % state
    return read_node(HERE, {"role": "master"}, cluster, NODES.replace(old, new).encode())


def replica(link):
    return read_role(HERE, [b"slave", b"127.0.0.1", 2, link, 0])


@pytest.mark.parametrize(
    ("node", "expected", "problem"),
    [
        (seeing(), {"members": 4}, ""),
        (seeing(), {"members": 5}, "cluster_state:ok, knows 4 of 5 nodes"),
        (seeing(state=b"fail"), {}, "regards the cluster as down"),
        (evolve(seeing(), info={"loading": "1"}), {}, "is loading"),
        (replica(b"connected"), {"primary_port": 2, "replicas": 1}, ""),
        (replica(b"sync"), {}, "is not in sync"),
        (replica(b"connected"), {"primary_port": 1}, "does not follow the primary yet"),
        (read_role(HERE, [b"master", 0, []]), {"primary_port": 2}, "does not follow the primary yet"),
        (read_role(HERE, [b"master", 0, []]), {"replicas": 1}, "is a primary with 0 of 1 replicas"),
    ],
)
def test_a_node_must_serve_or_replicate(node, expected, problem):
    assert readiness.node_problem(node, **expected) == problem


def test_only_a_primary_without_slots_need_not_be_a_member():
    info = {"role": "master", "sync_state": "starting"}
    assert readiness.member_problem(evolve(seeing(), info=info)) == "sync starting"
    assert readiness.member_problem(evolve(seeing(" 0-99"), info=info)) == ""


def test_a_proxy_must_know_the_primary():
    proxy = ServerSample(HERE, {"primary_address": "127.0.0.1:12"})
    assert [bool(readiness.proxy_problem(proxy, port)) for port in (None, 12, 2)] == [False, False, True]
    assert readiness.proxy_problem(ServerSample(HERE)) == "knows no primary"


def test_each_slot_needs_one_working_owner():
    whole, partial = seeing(), seeing("0-99", "0-97 99")
    assert readiness.slots_problem(whole.known, [seeing("0-99", "0-99 [5->-b]")]) == ""
    assert "slot 98: 127.0.0.1:1 says no node" in readiness.slots_problem(whole.known, [whole, partial])
    assert "no owner, the first is 98" in readiness.slots_problem(partial.known, [partial])
    assert readiness.owner_problem(seeing("slave", "slave,fail").known) == ""
    assert ":2 has failed" in readiness.owner_problem(seeing(" master", " master,fail").known)


def test_the_advice_for_a_failed_owner_holds_in_both_modes_of_replication():
    # A synchronous replica that is no member refuses a takeover, and CLUSTER NODES does not show the mode.
    advice = readiness.owner_problem(seeing(" master", " master,fail").known)
    assert "trivet cluster check" in advice
    assert "TAKEOVER" not in advice


def test_all_nodes_must_see_the_same_roles():
    moved, with_leftover = seeing("slave a", "slave b"), seeing("d :4", "e :0@0 master,fail,noaddr - 0 0 0 x\nd :4")
    assert readiness.views_problem([seeing(), with_leftover], needs_replicas=True) == ""
    assert "disagree" in readiness.views_problem([seeing(), moved, with_leftover])
    assert ":3 as failed" in readiness.views_problem([seeing(), seeing("slave a", "slave,fail a")])
    assert readiness.views_problem([moved]) == ""
    assert readiness.views_problem([moved], needs_replicas=True) == "127.0.0.1:1 has no replica"


async def test_a_backup_takes_no_replica_with_an_open_slot_for_a_primary(monkeypatch):
    """Valkey's replicas list the open slots of their primary."""
    nodes = NODES.replace("myself,", "").replace("1 connected\n", "1 connected [100-<-b]\n")

    async def sample(_servers, server):
        address = server.address
        own = nodes.replace(f"@1{address.port} ", f"@1{address.port} myself,")
        return read_node(address, {"role": "master" if address.port < 3 else "slave"}, b"", own.encode())

    monkeypatch.setattr(Servers, "_sample", sample)
    assert [each.address.port for each in await Servers(Address(HERE.host, 3), Options()).layout()] == [1, 2]


@pytest.mark.parametrize(
    ("members", "usable", "missing", "named", "is_ready"),
    [
        ("x y", "a b c", "", 3, True),
        ("x y", "a b", "c", 3, False),
        ("x y", "a", "b c", 3, False),
        # Four of five voters outlast one more failure, and three do not.
        ("x y", "a b c d", "e", 5, True),
        ("x y", "a b c", "d e", 5, False),
        # The caller does not wait for the missing sentinel.
        ("x y", "a b", "c", 2, True),
        # Asynchronous replication needs no voters.
        ("", "a b", "c", 3, True),
    ],
)
def test_any_one_sentinel_must_be_able_to_fail(members, usable, missing, named, is_ready):
    record = {"name": "shard", "members": members, "usable-voters": usable, "missing-voters": missing}
    assert (readiness.voter_problem([record], named) == "") == is_ready
