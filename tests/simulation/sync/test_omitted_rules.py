"""Each rule of synchronous replication is needed: a scenario passes with it, and fails the checks without it."""

from collections.abc import Callable
from typing import Any

import attrs
import pytest

from tests.simulation.mends import returning
from tests.simulation.sync import scenarios
from tests.simulation.sync.stage import WITH_LEASES, Stage, cluster
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.disk import SimulatedDisk
from trivet_node.server import output
from trivet_node.server.slot_migration import slot_ledger
from trivet_node.server.synchronous import driver, handshake, orders, output_commit
from trivet_node.server.synchronous.machine import identity
from trivet_node.server.synchronous.machine import machine as machine_module
from trivet_node.server.synchronous.machine.acknowledgements import Acknowledgements, LocalMember
from trivet_node.server.synchronous.machine.held_replies import HeldReplies
from trivet_node.server.synchronous.machine.in_sync_set import InSyncSet, has_returned
from trivet_sentinel.config import state_file
from trivet_wire.record import proposer
from trivet_wire.record.messages import Member, Record, Vote, is_node
from trivet_wire.record.proposer import Proposer

pytestmark = pytest.mark.long

LOST = "lost write|old data"
FOREVER = 2**60
# These would notice many omissions before any client does.
ASSERTIONS = [(driver, "_assert_rules"), (InSyncSet, "_assert_permitted"), (identity, "_is_behind")]


@attrs.frozen
class Rule:
    """`omission` replaces the function `name` of `owner`. It gets the real function, and then the arguments."""

    scenario: Callable[[Stage], None]
    owner: object
    name: str
    omission: Callable[..., Any]
    damage: str = LOST
    shape: Deployment = attrs.Factory(Deployment)


def others(machine: InSyncSet, record: Record) -> list[Member]:
    return [member for member in record.members if member != machine.myself]


def propose_again(learn, machine, record):
    """A primary that has lost the vote bases its proposal on the new version."""
    was_primary = machine.configuration is not None and machine.configuration.primary == machine.myself
    learn(machine, record)
    if was_primary:
        machine._may_replace = returning(True)


def pass_replies(prefix: bytes):
    def sort(sort_output, server, client):
        data = client.reply.take()
        client.reply.raw(data)
        if data.startswith(prefix):
            output_commit.let_pass(client, client.dataless_bytes)
        sort_output(server, client)

    return sort


def reply_with_errors(drop_held, held):
    for client in drop_held(held):
        client.held_chunks = 0
        client.released.append(b"-READONLY You can't write against a read only replica.\r\n")
    return []


def forget_earlier_leases(start, server, has_files):
    has_record = start(server, has_files)
    server.synchronous._earlier_leases_end_ms = -FOREVER
    return has_record


def keep_ids(*_):
    return identity.Change.NONE, ""


def first_to_return_wins(may_replace, machine, record, facts):
    return may_replace(machine, record, facts) or any(map(has_returned, record.members))


def forget_votes(restore, config, sentinel):
    restore(config, sentinel)
    sentinel.votes = {name: Vote(vote.decided) for name, vote in sentinel.votes.items()}


def count_new_sentinels(_real, _record, voters):
    """Any two sentinels are a majority."""
    return sum(not is_node(name) for name in voters) >= 2


def skip_record(_promote, server, *_, **__):
    """The node takes the role as in asynchronous mode."""
    server.config.replication_mode = "async"
    server.synchronous.voting.proposer.concerns = returning(False)
    server.synchronous._leave_shard()
    return False


def skip_syncs_of_data(sync, disk, file, *, only_data=False):
    if not only_data:
        sync(disk, file)


def own_offset(_real, _acknowledgements, offset):
    return offset


RULES = {
    "wait for members": Rule(
        scenarios.write_that_the_replica_has_not_stored,
        Acknowledgements,
        "stored_offset",
        own_offset,
        shape=Deployment(appendfsync="always"),
    ),
    "store, then acknowledge": Rule(
        scenarios.power_failure_of_the_replica,
        SimulatedDisk,
        "sync",
        skip_syncs_of_data,
        shape=Deployment(appendfsync="always"),
    ),
    "remove late": Rule(
        scenarios.removal_that_is_never_decided,
        InSyncSet,
        "waits_for",
        lambda _, machine: others(machine, machine.proposal or machine.configuration),
    ),
    "add early": Rule(
        scenarios.addition_that_the_primary_does_not_learn,
        InSyncSet,
        "waits_for",
        lambda _, machine: others(machine, machine.configuration),
    ),
    "add only with all writes": Rule(
        scenarios.addition_of_a_replica_that_is_behind, HeldReplies, "has_all_acknowledged", returning(True)
    ),
    "compare": Rule(scenarios.replaced_primary_that_reaches_the_sentinels, InSyncSet, "_learn", propose_again),
    "members only": Rule(scenarios.promotion_of_a_removed_replica, InSyncSet, "is_member", returning(True)),
    # The node goes on granting leases, so it can never serve. Without a lease, its new role ends the link at once.
    "fence": Rule(
        scenarios.promotion_beside_a_connected_primary,
        LocalMember,
        "fence",
        returning(None),
        "in vain for a write",
        WITH_LEASES,
    ),
    "data id after a power failure": Rule(scenarios.power_failure_of_the_replica, machine_module, "judge", keep_ids),
    "data id of replaced files": Rule(scenarios.older_files_on_the_replica, machine_module, "judge", keep_ids),
    "data id of empty files": Rule(scenarios.return_of_an_empty_primary, machine_module, "judge", keep_ids),
    "copy only the primary": Rule(
        scenarios.member_that_follows_an_empty_node, handshake, "check_answer", returning(None)
    ),
    "reads wait": Rule(
        scenarios.write_that_the_replica_lacks,
        output,
        "sort_output",
        pass_replies(b"$"),
        "old data: read .* after read",
    ),
    "question": Rule(scenarios.read_on_a_replaced_primary, Acknowledgements, "confirm", returning(True)),
    "question after a freeze": Rule(scenarios.read_on_a_frozen_primary, Acknowledgements, "confirm", returning(True)),
    "wait for granted leases": Rule(
        scenarios.read_on_a_replaced_primary, LocalMember, "grant_lease", returning(None), shape=WITH_LEASES
    ),
    "wait for leases after a restart": Rule(
        scenarios.read_after_a_restart_of_the_successor, driver, "start", forget_earlier_leases, shape=WITH_LEASES
    ),
    "unknown outcome": Rule(
        scenarios.replacement_with_a_held_write, HeldReplies, "drop_held", reply_with_errors, "refused"
    ),
    "one copy syncs": Rule(scenarios.power_failure_of_the_only_copy, InSyncSet, "is_only_copy", returning(False)),
    "longest history": Rule(scenarios.power_failure_of_all_members, InSyncSet, "_may_replace", first_to_return_wins),
    "majority": Rule(
        scenarios.removal_with_one_sentinel,
        proposer,
        "is_majority",
        lambda _, record, voters: bool({*voters} & {*record.voters}),
    ),
    "two phases": Rule(scenarios.two_majorities, Proposer, "_earlier_proposal", returning(None)),
    "save votes": Rule(scenarios.two_majorities_with_a_crash, state_file, "restore", forget_votes),
    "fixed voters": Rule(scenarios.two_majorities_with_a_lost_disk, proposer, "is_majority", count_new_sentinels),
    "promote through the record": Rule(scenarios.promotion_of_a_removed_replica, orders, "promote", skip_record),
    "members only, in a cluster": Rule(
        scenarios.election_among_the_nodes, InSyncSet, "is_member", returning(True), shape=cluster(3)
    ),
    "members know moved slots": Rule(
        scenarios.slot_move_that_the_source_replica_misses,
        slot_ledger,
        "is_replicated",
        returning(True),
        shape=cluster(2),
    ),
    # The slot ends without an owner.
    "members have moved slots": Rule(
        scenarios.slot_move_that_the_target_replica_misses,
        output,
        "sort_output",
        pass_replies(b""),
        "not healed",
        shape=cluster(2),
    ),
    "members have moved keys": Rule(
        scenarios.key_that_the_target_replica_misses, output, "sort_output", pass_replies(b"+"), shape=cluster(2)
    ),
}


def play(stage: Stage, rule: Rule) -> None:
    rule.scenario(stage)
    stage.check()


# Some rules share a scenario.
@pytest.mark.parametrize(
    "name", list({(rule.scenario, str(rule.shape)): name for name, rule in RULES.items()}.values())
)
def test_the_promise_holds_with_the_rule(simulate, name: str) -> None:
    play(Stage(simulate(RULES[name].shape)), RULES[name])


@pytest.mark.parametrize("shards", [0, 1])
def test_the_checks_find_the_losses_of_asynchronous_replication(simulate, shards: int) -> None:
    stage = Stage(simulate(Deployment(shards, mode="async")))
    scenarios.write_that_the_replica_lacks(stage)
    with pytest.raises(AssertionError, match=LOST):
        stage.check()


def omit(rule: Rule, monkeypatch: pytest.MonkeyPatch) -> None:
    real = getattr(rule.owner, rule.name)
    monkeypatch.setattr(rule.owner, rule.name, lambda *arguments, **named: rule.omission(real, *arguments, **named))


@pytest.mark.interpreted
@pytest.mark.parametrize("name", RULES)
def test_the_checks_fail_without_the_rule(simulate, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    rule = RULES[name]
    stage = Stage(simulate(rule.shape))
    omit(rule, monkeypatch)
    if name.startswith(("compare", "members only")):
        # That each quorum has a member would stop these proposals, too.
        monkeypatch.setattr(Proposer, "_agreed_members", returning({"any"}))
    for owner, assertion in ASSERTIONS:
        monkeypatch.setattr(owner, assertion, returning(None))
    with pytest.raises(AssertionError, match=rule.damage):
        play(stage, rule)


@pytest.mark.interpreted
@pytest.mark.parametrize("name", ["remove late", "add early", "members only", "fence", "one copy syncs"])
def test_an_assertion_names_the_missing_rule(simulate, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    stage = Stage(simulate(RULES[name].shape))
    omit(RULES[name], monkeypatch)
    with pytest.raises(AssertionError, match=name.removesuffix(" syncs")):
        play(stage, RULES[name])
