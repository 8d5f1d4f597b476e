"""A change of users that one node has acknowledged holds on all nodes (docs/specification/users.md)."""

import errno

import attrs
import pytest

from tests.simulation.operating import KEY, configure, demand, logged_at, pipeline, run_until_info
from tests.simulation.sync.stage import leads
from trivet_deploy.admin.cluster.preparation import find_users_and_settings
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.internal.selftest.tools import Tools
from trivet_deploy.servers.simulated_host.servers import NODE_FILE, NODE_PORT
from trivet_node.server.users import edits
from trivet_node.server.users.edits import Configured
from trivet_node.server.users.lines import lines_of, packed, unpacked
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long

PAIR = Deployment(names_mode=False, appendfsync="always")
THREE_NODES = attrs.evolve(PAIR, replicas=2)
CLUSTER = attrs.evolve(PAIR, shards=2)
NODE_VOTERS = attrs.evolve(PAIR, shards=3, sentinels=0)
in_each_layout = pytest.mark.parametrize(
    "shape", [THREE_NODES, CLUSTER, NODE_VOTERS], ids=["one primary", "cluster", "nodes vote"]
)
RIGHTS = ("on", "~*", "&*", "+@all")


def sharing(system):
    for node in system.nodes:
        run_until_info(system, node, acl_shared="1")
    system.world.run(300)
    return system


def accepts(node, name, password):
    return node.server.users.log_in(name.encode(), password.encode()) is not None


def accepting(system, name, password):
    return {accepts(node, name, password) for node in system.nodes if node.is_running}


def read_as(system, node, name, password):
    return pipeline(system, node, ("AUTH", name, password), ("GET", KEY))[-1]


def stay_logged_in(system, node, name, password):
    async def stay():
        async with system.operator.connection(node) as connection:
            await connection.call("AUTH", name, password)
            await system.operator.sleep(60_000)

    system.operator.begin(stay())
    system.world.run(100)


def restart(system, node):
    node.kill()
    node.start()
    system.wait_until_whole()
    system.world.run(500)


@in_each_layout
def test_each_node_has_a_change_when_any_node_replies(simulate, shape):
    system = sharing(simulate(shape))
    for number, node in enumerate(system.nodes):
        started_ms = system.world.now_ms
        demand(system, node, "ACL", "SETUSER", "shop", "resetpass", f">{number}", *RIGHTS)
        assert accepting(system, "shop", str(number)) == {True}
        assert accepting(system, "shop", str(number - 1)) == {False}
        assert system.world.now_ms - started_ms < 100
    assert system.call(system.nodes[1], "ACL", "DELUSER", "shop", "nobody") == 1
    assert {node.server.users.find(b"shop") for node in system.nodes} == {None}


@in_each_layout
def test_a_deleted_user_stays_deleted_after_a_failover_and_a_power_failure_of_all(simulate, shape):
    system = simulate(shape, is_formed=False)
    for node in system.nodes:
        node.lines.append("user former on >word ~* +@all")
    system.form()
    primary = sharing(system).nodes[0]
    assert system.call(primary, "ACL", "DELUSER", "former") == 1
    primary.kill()
    system.expect(lambda: any(map(leads, system.shards[0])), "a failover")
    assert accepting(system, "former", "word") == {False}
    for server in system.servers[1:]:
        server.lose_power()
    system.heal()
    system.wait_until_whole()
    system.world.run(1000)
    assert accepting(system, "former", "word") == {False}


@in_each_layout
@pytest.mark.parametrize("index", [0, 1], ids=["primary", "replica"])
def test_a_node_that_was_down_serves_no_data_before_it_has_caught_up(simulate, shape, index):
    system = sharing(simulate(shape))
    node, other = system.nodes[index], system.nodes[-1]
    demand(system, other, "ACL", "SETUSER", "shop", ">old", *RIGHTS)
    demand(system, system.nodes[0], "SET", KEY, "secret")
    node.kill()
    demand(system, other, "ACL", "SETUSER", "shop", "resetpass", ">new")
    repair = system.world.cut([node], system.servers)
    node.start()
    system.world.run(4000)
    replies = pipeline(system, node, ("AUTH", "shop", "old"), ("READONLY",), ("GET", KEY))
    assert (replies[0], system.call(node, "PING")) == (b"OK", b"PONG")
    assert "DOWN" in str(replies[-1])
    repair()
    system.wait_until_whole()
    system.world.run(300)
    assert (accepts(node, "shop", "old"), accepts(node, "shop", "new")) == (False, True)


def test_a_login_with_the_first_password_of_a_new_node_ends_when_it_gets_the_users(simulate):
    system = with_lines(simulate, "user shop on >old")
    demand(system, system.nodes[0], "ACL", "SETUSER", "shop", "resetpass", ">new")
    node = system.add_node(system.shards[0])
    node.lines.append("user shop on >old")
    repair = system.world.cut([node], system.servers)
    node.start()
    system.expect(lambda: node.is_ready, "its start")
    stay_logged_in(system, node, "shop", "old")
    assert b"user=shop" in system.call(node, "CLIENT", "LIST")
    repair()
    assert b"user=shop" not in sharing(system).call(node, "CLIENT", "LIST")


def test_a_login_with_a_revoked_password_ends_when_the_node_catches_up(simulate):
    system = sharing(simulate(PAIR))
    primary, replica = system.nodes
    demand(system, primary, "ACL", "SETUSER", "shop", ">old", *RIGHTS)
    replica.kill()
    demand(system, primary, "ACL", "SETUSER", "shop", "resetpass", ">new")
    repair = system.world.cut([replica], system.servers)
    replica.start()
    system.expect(lambda: replica.is_ready, "its start")
    stay_logged_in(system, replica, "shop", "old")
    assert b"user=shop" in system.call(replica, "CLIENT", "LIST")
    repair()
    system.wait_until_whole()
    assert b"user=shop" not in system.call(replica, "CLIENT", "LIST")


def test_a_change_on_a_node_that_is_behind_does_not_keep_a_login_with_a_revoked_password(simulate):
    system = sharing(simulate(PAIR))
    primary, replica = system.nodes
    demand(system, primary, "ACL", "SETUSER", "shop", ">old", *RIGHTS)
    replica.kill()
    demand(system, primary, "ACL", "SETUSER", "shop", "resetpass", ">new")
    repair = system.world.cut([replica], system.servers)
    replica.start()
    system.expect(lambda: replica.is_ready, "its start")
    stay_logged_in(system, replica, "shop", "old")
    # The node accepts a change as soon as it reaches most voters, which is just before it has their users.
    repair()
    assert system.world.run_until(replica.server.synchronous.voting.has_majority, 5000, 0.01)
    demand(system, replica, "ACL", "SETUSER", "shop", "resetpass", ">third")
    assert b"user=shop" not in system.call(replica, "CLIENT", "LIST")


@in_each_layout
def test_a_node_that_was_cut_off_catches_up_within_a_second(simulate, shape):
    system = sharing(simulate(shape))
    primary, replica = system.nodes[:2]
    repair = system.world.cut([replica], system.servers)
    demand(system, primary, "ACL", "SETUSER", "shop", ">word", *RIGHTS)
    system.world.run(3000)
    assert not accepts(replica, "shop", "word")
    repair()
    system.expect(lambda: accepts(replica, "shop", "word"), "the change", 1000)


def test_a_primary_that_no_sentinel_reaches_hears_of_the_change_from_its_replica(simulate):
    system = sharing(simulate(attrs.evolve(PAIR, sentinel_lines=("sentinel down-after-milliseconds group 60000",))))
    primary, replica = system.nodes
    system.world.cut([primary], system.sentinels)
    demand(system, replica, "ACL", "SETUSER", "shop", ">word", *RIGHTS)
    assert accepts(primary, "shop", "word")


@in_each_layout
def test_changes_that_meet_all_hold(simulate, shape):
    system = sharing(simulate(shape))
    asked = [system.ask(node, "ACL", "SETUSER", "shop", "on", f">{node.name}") for node in system.nodes]
    system.world.run(3000)
    assert [each.value for each in asked] == [b"OK"] * len(asked)
    assert all(accepting(system, "shop", node.name) == {True} for node in system.nodes)


@pytest.mark.parametrize("at_once", [False, True])
def test_a_program_that_sends_each_change_to_all_nodes_keeps_working(simulate, at_once):
    system = sharing(simulate(CLUSTER))
    for rules in [("on", ">old", "(+get ~a)"), (">new",), ("<old",)]:
        send = system.ask if at_once else system.call
        replies = [send(node, "ACL", "SETUSER", "shop", *rules) for node in system.nodes]
        system.world.run(3000)
        assert {each.value if at_once else each for each in replies} == {b"OK"}
    assert {len(node.server.users.find(b"shop").selectors) for node in system.nodes} == {2}
    assert (accepting(system, "shop", "old"), accepting(system, "shop", "new")) == ({False}, {True})
    assert "does not exist" in str(system.call(system.nodes[0], "ACL", "SETUSER", "shop", "<mistyped"))


def test_a_selector_that_each_node_gets_in_turn_is_added_once(simulate):
    system = sharing(simulate(PAIR))
    for node in system.nodes:
        for rule in ("(+get ~x*)", "+set"):
            demand(system, node, "ACL", "SETUSER", "shop", rule)
    assert {len(node.server.users.find(b"shop").selectors) for node in system.nodes} == {2}


def test_a_transaction_sees_its_changes_and_replies_when_all_nodes_have_them(simulate):
    system = sharing(simulate(PAIR))
    changes = [("ACL", "SETUSER", name, "on", ">word") for name in ("ann", "bob")]
    replies = pipeline(
        system, system.nodes[0], ("MULTI",), *changes, ("INCR", KEY), ("ACL", "USERS"), ("EXEC",), ("PING",)
    )
    assert replies[-2:] == [[b"OK", b"OK", 1, [b"ann", b"bob", b"default"]], b"PONG"]
    assert accepting(system, "bob", "word") == {True}


def test_a_user_that_deletes_itself_gets_its_reply_and_its_other_clients_are_closed(simulate):
    system = sharing(simulate(PAIR))
    primary, replica = system.nodes
    demand(system, primary, "ACL", "SETUSER", "shop", ">word", *RIGHTS)
    stay_logged_in(system, replica, "shop", "word")
    assert pipeline(system, primary, ("AUTH", "shop", "word"), ("ACL", "DELUSER", "shop")) == [b"OK", 1]
    system.world.run(10)
    assert not any(b"user=shop" in system.call(node, "CLIENT", "LIST") for node in system.nodes)


def test_requirepass_holds_on_all_nodes_and_no_file_keeps_the_old_one(simulate):
    system = sharing(simulate(PAIR))
    primary, replica = system.nodes
    demand(system, replica, "CONFIG", "SET", "requirepass", "first")
    system.operator.password = "first"
    demand(system, primary, "CONFIG", "SET", "requirepass", "second")
    system.operator.password = "second"
    demand(system, replica, "CONFIG", "REWRITE")
    assert b"first" not in replica.storage.files()[NODE_FILE]
    assert accepting(system, "default", "first") == {False}
    demand(system, replica, "CONFIG", "SET", "requirepass", "")
    assert {node.server.users.needs_login() for node in system.nodes} == {False}


def test_any_bytes_in_names_and_rules_arrive(simulate):
    system = sharing(simulate(PAIR))
    demand(system, system.nodes[0], "ACL", "SETUSER", b'\xff"%41', "on", b"%R~\xfe'%20", "(~a\\) +get)", b">\x00 x")
    restart(system, system.nodes[1])
    assert len({tuple(node.server.users.lines()) for node in system.nodes}) == 1
    assert system.nodes[1].server.users.log_in(b'\xff"%41', b"\x00 x")


def test_rules_beyond_the_limit_are_refused(simulate):
    system = sharing(simulate(CLUSTER))
    demand(system, system.nodes[0], "ACL", "SETUSER", "large", "~" + "k" * 250_000)
    assert "at most 262144 bytes" in str(system.call(system.nodes[0], "ACL", "SETUSER", "more", "~" + "k" * 50_000))
    restart(system, system.sentinels[0])
    assert {tuple(node.server.users.names()) for node in system.nodes} == {(b"default", b"large")}


@pytest.mark.parametrize("fault", ["killed", "silent"])
def test_without_a_majority_a_change_fails_and_known_users_still_log_in(simulate, fault):
    system = sharing(simulate(PAIR))
    primary, replica = system.nodes
    demand(system, primary, "ACL", "SETUSER", "shop", ">word", *RIGHTS)
    for sentinel in system.sentinels[:2]:
        sentinel.kill() if fault == "killed" else sentinel.pause()
    system.world.run(100)
    assert "ACL SHARE" in str(system.call(primary, "ACL", "DELUSER", "shop", limit_ms=5000))
    assert accepting(system, "shop", "word") == {True}
    configure(system, [primary], "acl-shared", "no")
    assert system.call(primary, "ACL", "DELUSER", "shop") == 1
    assert accepts(replica, "shop", "word")
    configure(system, [primary], "acl-shared", "yes")
    demand(system, primary, "ACL", "SHARE")
    assert accepting(system, "shop", "word") == {False}
    system.heal()
    system.wait_until_whole()
    demand(system, replica, "ACL", "SETUSER", "other", "on", ">word")
    assert (accepting(system, "shop", "word"), accepting(system, "other", "word")) == ({False}, {True})


def test_a_node_with_a_full_disk_applies_a_change_and_delays_no_reply_for_long(simulate):
    system = sharing(simulate(THREE_NODES))
    system.nodes[2].storage.write_error = errno.ENOSPC
    demand(system, system.nodes[0], "ACL", "SETUSER", "shop", "on", ">word")
    assert accepting(system, "shop", "word") == {True}


@pytest.mark.parametrize("saved", [False, True])
def test_an_unchanged_file_brings_no_user_back_and_an_edit_is_a_change(simulate, saved):
    system = simulate(PAIR, is_formed=False)
    for node in system.nodes:
        node.lines += ["user ann on >word", "user bob on >word"]
    system.form()
    primary, replica = sharing(system).nodes
    demand(system, primary, "ACL", "SETUSER", "eve", "on", ">word")
    if saved:
        demand(system, replica, "CONFIG", "REWRITE")
    assert system.call(primary, "ACL", "DELUSER", "ann", "eve") == 2
    restart(system, replica)
    assert accepting(system, "ann", "word") == accepting(system, "eve", "word") == {False}
    replica.kill()
    lines = [line for line in replica.storage.files()[NODE_FILE].splitlines() if not line.startswith(b"user bob")]
    replica.storage.put(NODE_FILE, b"\n".join([*lines, b"user kim on >word"]))
    demand(system, primary, "ACL", "SETUSER", "joe", "on", ">word")
    system.heal()
    system.wait_until_whole()
    system.world.run(500)
    assert {tuple(node.server.users.names()) for node in system.nodes} == {(b"default", b"joe", b"kim")}
    assert system.call(primary, "ACL", "DELUSER", "kim") == 1
    restart(system, replica)
    assert accepting(system, "kim", "word") == {False}


def with_lines(simulate, *lines):
    system = simulate(PAIR, is_formed=False)
    for node in system.nodes:
        node.lines += lines
    system.form()
    return sharing(system)


@pytest.mark.parametrize("edit", ["", "user kim on >word"])
def test_a_file_that_is_written_anew_from_its_template_changes_only_what_the_template_changes(simulate, edit):
    system = with_lines(simulate, "user former on >word")
    primary, replica = system.nodes
    assert system.call(primary, "ACL", "DELUSER", "former") == 1
    demand(system, primary, "ACL", "SETUSER", "shop", "on", ">word")
    replica.lines.append(edit)
    for _ in range(2):
        demand(system, replica, "CONFIG", "REWRITE")
        system.world.run(100)
        replica.kill()
        replica.storage.remove(NODE_FILE)
        restart(system, replica)
        assert primary.server.users.names() == [b"default", *[b"kim"] * bool(edit), b"shop"]


def test_an_edit_of_a_right_brings_no_revoked_password_back(simulate):
    system = with_lines(simulate, "user app on >old ~a*")
    primary, replica = system.nodes
    demand(system, primary, "ACL", "SETUSER", "app", "resetpass", ">new")
    replica.storage.put(NODE_FILE, replica.storage.files()[NODE_FILE].replace(b"~a*", b"~a* ~b*"))
    restart(system, replica)
    assert (accepting(system, "app", "old"), accepting(system, "app", "new")) == ({False}, {True})
    assert b"~b*" in primary.server.users.find(b"app").describe()
    assert packed(lines_of(primary.server.users)) == primary.server.shared_users.decided().users


def test_a_changed_option_changes_only_its_own_user():
    before = Configured(("app one", "default old"), options={"app": "1", "default": "2"})
    found = Configured(("app two", "default old"), options={"app": "3", "default": "2"})
    unedited, _ = edits.after_start(before, found, ("app one", "default new"))
    edit = edits.between(unedited, unpacked(found.saved))
    assert edit({"app": "one", "default": "new"}) == {"app": "two", "default": "new"}


def test_a_node_that_has_paused_sharing_brings_no_user_back(simulate):
    system = sharing(simulate(PAIR))
    primary, replica = system.nodes
    demand(system, primary, "ACL", "SETUSER", "shop", "on", ">word")
    configure(system, [replica], "acl-shared", "no")
    demand(system, replica, "CONFIG", "REWRITE")
    assert system.call(primary, "ACL", "DELUSER", "shop") == 1
    restart(system, replica)
    configure(system, [replica], "acl-shared", "yes")
    assert accepting(sharing(system), "shop", "word") == {False}


def test_a_change_needs_only_a_majority_after_acl_share(simulate):
    system = sharing(simulate(PAIR))
    system.sentinels[0].kill()
    demand(system, system.nodes[0], "ACL", "SHARE")
    demand(system, system.nodes[0], "ACL", "SETUSER", "shop")


def test_an_acl_load_that_is_not_confirmed_leaves_the_edited_file(simulate):
    system = simulate(attrs.evolve(PAIR, settings={"aclfile": "users.acl"}), is_formed=False)
    for node in system.nodes:
        node.storage.put("users.acl", b"user ann on >word\n")
    system.form()
    primary = sharing(system).nodes[0]
    primary.storage.put("users.acl", b"user bob on >word\n")
    for sentinel in system.sentinels:
        sentinel.pause()
    assert "not confirmed" in str(system.call(primary, "ACL", "LOAD", limit_ms=5000))
    system.world.run(500)
    assert primary.storage.files()["users.acl"] == b"user bob on >word\n"


def test_acl_load_replaces_the_users_of_all_nodes(simulate):
    system = simulate(attrs.evolve(PAIR, settings={"aclfile": "users.acl"}), is_formed=False)
    for node in system.nodes:
        node.storage.put("users.acl", b"user ann on >word\n")
    system.form()
    primary, replica = sharing(system).nodes
    primary.storage.put("users.acl", b"user bob on >word\n")
    demand(system, primary, "ACL", "LOAD")
    assert replica.server.users.names() == [b"bob", b"default"]
    system.world.run(100)
    assert b"user bob" in replica.storage.files()["users.acl"]


@in_each_layout
def test_a_node_that_has_lost_its_volume_gets_the_users_and_not_those_of_its_file(simulate, shape):
    system = simulate(shape, is_formed=False)
    for node in system.nodes:
        node.lines.append("user former on >word")
    system.form()
    primary = sharing(system).nodes[0]
    assert system.call(primary, "ACL", "DELUSER", "former") == 1
    node = system.add_node(system.shards[0])
    node.lines.append("user former on >word")
    node.start()
    system.expect(lambda: node.is_ready, "its start")
    if shape.shards:
        demand(system, node, "CLUSTER", "MEET", primary.address, NODE_PORT)
        system.expect(lambda: primary.state.myself.id in node.state.nodes, "the meeting")
        demand(system, node, "CLUSTER", "REPLICATE", primary.state.myself.id)
    sharing(system)
    assert accepting(system, "former", "word") == {False}


@in_each_layout
@pytest.mark.parametrize("remedy", ["ACL SHARE", "equal users"])
def test_nodes_whose_users_differ_keep_them_until_an_operator_decides(simulate, shape, remedy):
    system = simulate(shape, is_formed=False)
    primary, replica = system.nodes[:2]
    replica.lines.append("user only-here on >word")
    system.form()
    system.world.run(3000)
    assert [accepts(node, "only-here", "word") for node in (primary, replica)] == [False, True]
    assert len(logged_at(primary, "does not share its users, because the nodes have different users")) == 1
    for node in [replica] if remedy == "ACL SHARE" else system.nodes:
        request = ("SHARE",) if remedy == "ACL SHARE" else ("SETUSER", "only-here", "reset", "on", ">word")
        demand(system, node, "ACL", *request)
    assert accepting(sharing(system), "only-here", "word") == {True}


def test_a_node_with_data_that_has_never_shared_its_users_keeps_them(simulate):
    """It is the node of 0.11 that was down while the others began."""
    system = sharing(simulate(THREE_NODES))
    primary, _, late = system.nodes
    demand(system, primary, "SET", KEY, "1")
    late.kill()
    late.storage.remove("appendonlydir-appendonly.aof.in-sync.users")
    late.storage.put(NODE_FILE, late.storage.files()[NODE_FILE] + b"\nuser only-here on >word\n")
    for _ in range(2):
        restart(system, late) if late.is_running else late.start()
        system.world.run(2000)
        assert [accepts(node, "only-here", "word") for node in (primary, late)] == [False, True]
    assert logged_at(late, "the other nodes have different users")
    demand(system, primary, "ACL", "SHARE")
    assert accepting(system, "only-here", "word") == {False}


def test_the_tools_copy_no_users_to_a_node_that_shares_them(simulate):
    """Their copy could be older than a change that came meanwhile."""
    system = sharing(simulate(CLUSTER))
    primary, replica = system.shards[0]
    system.world.cut([replica], system.servers)
    demand(system, primary, "ACL", "SETUSER", "shop", "on", ">old")

    async def compare():
        async with Tools(system.operator).cluster(primary) as cluster:
            new, member = (Address(node.address, NODE_PORT) for node in (replica, primary))
            return await find_users_and_settings(cluster, new, member)

    assert not accepts(replica, "shop", "old")
    assert system.operator.complete(compare()).users == {}


def test_a_node_does_not_start_with_a_damaged_file_of_users(simulate):
    system = sharing(simulate(PAIR))
    replica, name = system.nodes[1], "appendonlydir-appendonly.aof.in-sync.users"
    replica.kill()
    replica.storage.put(name, replica.storage.files()[name].replace(b"default on", b"default of"))
    replica.may_fail_to_start = True
    replica.start()
    system.world.run(500)
    assert not replica.is_running
    assert logged_at(replica, "revoked users could log in")


@pytest.mark.parametrize("shape", [Deployment(mode="async"), attrs.evolve(PAIR, settings={"acl-shared": "no"})])
def test_asynchronous_nodes_and_those_with_acl_shared_no_have_their_own_users(simulate, shape):
    system = simulate(shape)
    system.world.run(2000)
    demand(system, system.nodes[0], "ACL", "SETUSER", "shop", "on", ">word")
    system.world.run(2000)
    assert [accepts(node, "shop", "word") for node in system.nodes] == [True, False]
    assert "needs a node with synchronous replication" in str(system.call(system.nodes[0], "ACL", "SHARE"))


def test_a_user_that_was_deleted_while_the_shard_was_asynchronous_does_not_return(simulate):
    system = sharing(simulate(PAIR))
    demand(system, system.nodes[0], "ACL", "SETUSER", "shop", "on", ">word")
    system.change_mode("async")
    configure(system, system.nodes, "replication-mode", "async")
    system.wait_until_whole()
    assert [system.call(node, "ACL", "DELUSER", "shop") for node in system.nodes] == [1, 1]
    system.change_mode("sync")
    configure(system, system.nodes[::-1], "replication-mode", "sync")
    assert accepting(sharing(system), "shop", "word") == {False}


def test_users_can_change_after_all_sentinels_have_lost_their_files(simulate):
    system = sharing(simulate(PAIR))
    demand(system, system.nodes[0], "ACL", "SETUSER", "ann", "on", ">word")
    for sentinel in system.sentinels:
        sentinel.kill()
        sentinel.storage.wipe()
        sentinel.start()
    system.world.run(8000)
    system.sentinels[0].kill()
    demand(system, system.nodes[1], "ACL", "SETUSER", "bob", "on", ">word")
    assert accepting(system, "ann", "word") == accepting(system, "bob", "word") == {True}


def test_users_can_change_after_the_nodes_that_have_voted_are_removed(simulate):
    system = sharing(simulate(NODE_VOTERS))
    for shard in system.shards:
        replica = shard.pop()
        for other in system.nodes:
            demand(system, other, "CLUSTER", "FORGET", replica.state.myself.id)
        demand(system, replica, "CLUSTER", "RESET", "SOFT")
    system.world.run(8000)
    demand(system, system.nodes[0], "ACL", "SETUSER", "ann", "on", ">word")
    assert accepting(system, "ann", "word") == {True}
    assert (accepts(replica, "ann", "word"), system.info(replica)["acl_shared"]) == (False, "0")


@pytest.mark.parametrize(
    "line",
    [
        "aclfile-auto-save yes",
        pytest.param("aclfile users.acl", marks=pytest.mark.xfail(strict=True, reason="an ACL file has no comments")),
    ],
)
def test_an_older_copy_of_the_data_directory_does_not_turn_saved_users_into_an_edit(simulate, line):
    system = simulate(PAIR, is_formed=False)
    for node in system.nodes:
        node.lines.append(line)
        node.storage.put("users.acl", b"")
    system.form()
    primary, replica = sharing(system).nodes
    older = {path: data for path, data in replica.storage.files().items() if path.endswith(".users")}
    demand(system, primary, "ACL", "SETUSER", "eve", "on", ">word")
    demand(system, replica, *(("ACL", "SAVE") if "users.acl" in line else ("CONFIG", "REWRITE")))
    replica.kill()
    assert system.call(primary, "ACL", "DELUSER", "eve") == 1
    for path, data in older.items():
        replica.storage.put(path, data)
    restart(system, replica)
    assert accepting(system, "eve", "word") == {False}


def test_a_replica_that_is_moving_to_another_shard_acknowledges_no_change_alone(simulate):
    system = sharing(simulate(attrs.evolve(CLUSTER, replicas=2)))
    mover, primary = system.shards[0][2], system.shards[1][0]
    repair = system.world.cut([mover], system.servers)
    demand(system, mover, "CLUSTER", "REPLICATE", primary.state.myself.id)
    system.expect(lambda: not mover.server.shared_users.state.is_shared, "the end of its membership")
    assert "users are unchanged" in str(system.call(mover, "ACL", "SETUSER", "shop", "on", ">word"))
    repair()
    run_until_info(system, mover, acl_shared="1")
    system.world.run(2000)
    demand(system, mover, "ACL", "SETUSER", "shop", "on", ">word")
    assert accepting(system, "shop", "word") == {True}


@pytest.mark.parametrize("sync_ms", [40, 100])
def test_a_change_on_all_nodes_at_once_waits_for_its_turn_on_slow_disks(simulate, sync_ms):
    system, replies = sharing(simulate(attrs.evolve(CLUSTER, shards=3))), []
    for each in system.servers:
        each.storage.sync_ms = sync_ms

    async def change(node):
        replies.append(await system.operator.call(node, "ACL", "SETUSER", "shop", "on", ">word", limit_ms=30_000))

    for node in system.nodes:
        system.operator.begin(change(node))
    system.expect(lambda: len(replies) == len(system.nodes), "the replies", 30_000)
    assert replies == [b"OK"] * len(system.nodes)
