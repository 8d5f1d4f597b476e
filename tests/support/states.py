"""The states that the kit can cause, and the promise of `check --data` about them."""

import contextlib
import time

from tests.support.processes import wait_until
from tests.support.verdicts import Verdict, replies_of_nodes, store_keys, wait_until_served
from trivet_deploy import LocalCluster
from trivet_deploy.faults.refusals import ERRORS
from trivet_deploy.model.readiness import sentinel_problem

KEY = "key:1"


class Scene:
    """Servers with keys, and the ports of those that have a part in a failover of KEY's shard."""

    def __init__(self, group):
        self.group = group
        self.keys = store_keys(group)
        self.is_cluster = isinstance(group, LocalCluster)
        by_role = {role: [node.port for node in group.nodes if node.role == role] for role in ("primary", "replica")}
        self.primary = group.primary_of(KEY).port if self.is_cluster else by_role["primary"][0]
        self.replica = group.replicas_of(KEY)[0].port if self.is_cluster else by_role["replica"][0]
        sentinels = [server.address.port for server in group.servers if server.is_sentinel]
        *self.voters, self.entry = sentinels or [*sorted(set(by_role["primary"]) - {self.primary}), self.primary]
        self.voter = self.voters[0]
        # One key of each shard, by the port of its primary.
        self.samples = {group.primary_of(key).port: key for key in self.keys} if self.is_cluster else {}
        self.samples[self.primary] = KEY
        # The port of each server, by a name that means the same in each run.
        self.parts = {"primary": self.primary, "replica": self.replica}
        self.parts |= {f"sentinel {number}": port for number, port in enumerate(sentinels, 1)}
        for number, port in enumerate(sorted(set(self.samples) - {self.primary}), 2):
            self.parts[f"primary {number}"] = port
            self.parts[f"replica {number}"] = group.replicas_of(self.samples[port])[0].port

    def restart(self, *ports):
        for action in (self.group.kill, self.group.restart):
            for port in ports:
                action(port)

    def write_late_keys(self, victim):
        """Write to KEY's shard, and to that of the victim."""
        victims_primary = self.parts[victim.replace("replica", "primary")]
        for sample in sorted({KEY, self.samples.get(victims_primary, KEY)}):
            key = f"{{{sample}}}:late"
            if list(replies_of_nodes(self.group, "SET", key, key)):
                self.keys.append(key)

    def add_shard(self):
        self.group.move_slot(KEY, self.group.add_primary())
        self.parts["primary 4"] = self.group.primary_of(KEY).port
        self.parts["replica 4"] = self.group.replicas_of(KEY)[0].port
        wait_until(self._sentinels_know_four_shards, 60, "the sentinels have found the new shard")

    def _sentinels_know_four_shards(self):
        sentinels = [server for server in self.group.servers if server.is_sentinel]
        return not any(sentinel_problem(each.call("SENTINEL", "MASTERS"), 4, 1, len(sentinels)) for each in sentinels)

    def after(self, block):
        with block:
            time.sleep(3)


def _for_each(parts, **states):
    return {
        f"{part} {name.replace('_', ' ')}": lambda scene, cause=cause, part=part: cause(scene, getattr(scene, part))
        for name, cause in states.items()
        for part in parts
    }


# Each function causes a state, or returns a block during which the state lasts.
STATES = {
    "whole": lambda s: None,
    **_for_each(
        ("primary", "replica", "voter"),
        killed=lambda s, port: s.group.kill(port),
        paused=lambda s, port: s.group.pause(port),
        restarted=lambda s, port: s.restart(port),
        resumed=lambda s, port: s.after(s.group.paused(port)),
        cut_off=lambda s, port: s.group.partition(port),
        reconnected=lambda s, port: s.after(s.group.partitioned(port)),
        slow=lambda s, port: s.group.slow_down(port, 100),
        very_slow=lambda s, port: s.group.slow_down(port, 400),
        with_full_disk=lambda s, port: s.group.fill_disk(port),
        an_hour_ahead=lambda s, port: s.group.set_clock(port, 3600),
        an_hour_behind=lambda s, port: s.group.set_clock(port, -3600),
    ),
    **_for_each(
        ("primary", "replica"),
        cut_from_a_voter=lambda s, port: s.group.partition(port, s.voter),
        cut_from_two_voters=lambda s, port: s.group.partition(port, s.voters),
        cut_from_clients=lambda s, port: s.group.clients_cut(port),
        silent_to_clients=lambda s, port: s.group.clients_silenced(port),
        slow_for_clients=lambda s, port: s.group.clients_slow(50, port),
        **{
            f"refusing_{error}": lambda s, port, error=error: s.group.refusing(error, port)
            for error in ERRORS
            if error != "CLUSTERDOWN"
        },
    ),
    "two voters with full disks": lambda s: [s.group.fill_disk(port) for port in s.voters],
    "voters cut from each other": lambda s: s.group.partition(*s.voters),
    "replica cut from its primary": lambda s: s.group.partition(s.replica, s.primary),
    "replica lagging": lambda s: s.group.replicas_lagging(300),
    "replica getting nothing": lambda s: s.group.replicas_lagging(),
    "all restarted": lambda s: s.restart(*(server.address.port for server in s.group.servers)),
    "time advanced": lambda s: s.group.advance_time(600),
    "failed over": lambda s: s.group.failover(*[KEY] * s.is_cluster),
}
CLUSTER_STATES = {
    "replica refusing CLUSTERDOWN": lambda s: s.group.refusing("CLUSTERDOWN", s.replica),
    "slot moved": lambda s: s.group.move_slot(KEY),
    "slot half moved": lambda s: s.group.slot_half_moved(KEY),
    "primary added": Scene.add_shard,
}


def victims(state, is_cluster, has_sentinels):
    """Return a part for each server, but only one for servers that the state treats alike.

    A state concerns KEY's shard, and no voter, the first one, or the first two. So sentinel 2 is always like sentinel 1
    or 3. Shards 2 and 3 differ only if one of them is the affected voter, or gets a slot.
    """
    # The first sentinel leads a planned failover.
    singles_out_voters = "voter" in state or (has_sentinels and state == "failed over")
    parts = ["primary", "replica"]
    if has_sentinels:
        parts += ["sentinel 1", "sentinel 3"] if singles_out_voters else ["sentinel 1"]
    if is_cluster:
        parts += ["primary 2", "replica 2"]
        if "slot" in state or (singles_out_voters and not has_sentinels):
            parts += ["primary 3", "replica 3"]
        if state == "primary added":
            parts += ["primary 4", "replica 4"]
    return parts


def verdict_and_kill(group, state, victim, is_idle=True):
    """Cause a state and return the rules that object. If none does, kill a server, and assert that all keys are served.

    `victim` is the server's part in the Scene. The state lasts until the end. Unless `is_idle`, a client
    writes further keys in it.
    """
    group.uses_clocks = "hour" in state
    with group, contextlib.ExitStack() as stack:
        scene = Scene(group)
        if hasattr(block := (STATES | CLUSTER_STATES)[state](scene), "__enter__"):
            stack.enter_context(block)
        if not is_idle:
            scene.write_late_keys(victim)
        verdict = Verdict(scene.entry, "--data")
        if verdict.status:
            return verdict.rules or {"unknown"}
        assert len(scene.parts) == len(group.servers), "a server has no part, so no test kills it"
        group.kill(scene.parts[victim])
        # The death of a server that has none of the keys must have had its effects, too.
        time.sleep(2)
        wait_until_served(group, scene.keys)
        return set()
