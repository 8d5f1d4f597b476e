"""Faults that make a node start with older or damaged files. Each returns whether it was possible."""

import contextlib
from collections.abc import Callable
from typing import Final

import attrs

from trivet_deploy.internal.selftest.seeds import day, faults, much_data
from trivet_deploy.internal.selftest.seeds.strike import Strike, votes_of
from trivet_deploy.internal.selftest.seeds.voters import VOTES_FILE
from trivet_deploy.servers.simulated_host.servers import SENTINEL_FILE, SimulatedNode
from trivet_node.persistence.aof_manifest import decode_manifest
from trivet_node.server.synchronous.machine.voter import SavedVotes
from trivet_wire.json_messages import convert, load_checked
from trivet_wire.record.messages import Record, Vote, Watermark, voter_id

_DIRECTORY: Final = "appendonlydir"
_ADVICE_READ_MS: Final = 4
_NAME: Final = "appendonly.aof"
_BLOCK_BYTES: Final = 4096


def zeros_at_the_end(strike: Strike) -> bool:
    """A file system has made the file longer, but the power has failed before it has written the blocks."""
    node = strike.node
    if not faults.power_failure(attrs.evolve(strike, victim=node)):
        return False
    if found := _last_file(node):
        path, data = found
        node.storage.put(path, data + bytes(strike.random.randint(1, _BLOCK_BYTES)))
        strike.tell("has zeros at the end of its append-only file", node)
    return True


def flipped_bit(strike: Strike) -> bool:
    def flip(data: bytearray, offset: int) -> None:
        data[offset] ^= 1 << strike.random.randrange(8)

    return _damage(strike, "a bit flips", flip)


def cut_end(strike: Strike) -> bool:
    def cut(data: bytearray, offset: int) -> None:
        del data[offset:]

    return _damage(strike, "its file is cut", cut)


def _damage(strike: Strike, what: str, change: Callable[[bytearray, int], None]) -> bool:
    node, random = strike.node, strike.random
    saved = node.server.synchronous.saved_state if node.has_run else None
    # The only member would rightly refuse to start.
    has_other_member = saved is not None and saved.record is not None and len(saved.record.members) > 1
    found = _last_file(node)
    if not (has_other_member and found and found[1] and _stop_for_damage(strike)):
        return False
    path, data = found[0], bytearray(found[1])
    offset = random.randrange(len(data))
    change(data, offset)
    node.storage.put(path, bytes(data))
    return strike.lasts(f"is killed, and {what} at offset {offset} of {path}", node.start, node)


def older_copy(strike: Strike) -> bool:
    """Someone copies the files from the beginning of the run over the present ones, with the state file."""
    node = strike.node
    if node not in strike.scene.backups or not _stop_for_damage(strike):
        return False
    for path, data in strike.scene.backups[node].items():
        if path.startswith(_DIRECTORY):
            node.storage.put(path, data)

    def follow_advice() -> None:
        """The copy does not know a later snapshot. Then the node refuses to choose, and asks to move one file away."""
        if not node.is_up and any(line.text.endswith("move dump.rdb away.") for line in world.timeline[told:]):
            node.storage.remove("dump.rdb")
            node.start()

    def start() -> None:
        node.start()
        world.after(_ADVICE_READ_MS, follow_advice)

    world = strike.system.world
    told = len(world.timeline)
    return strike.lasts("is killed, and gets an older copy of its files", start, node)


def rolled_back_disk(strike: Strike) -> bool:
    """The whole shard goes down. One node's volume is restored from a snapshot, and that node may start first."""
    node, scene = strike.node, strike.scene
    record = node.server.synchronous.in_sync.configuration if node.is_ready else None
    if record is None or not strike.peers or not scene.promise.holds:
        return False
    roll_back, offset = node.storage.snapshot(), node.server.replication.history.offset

    def restore() -> None:
        is_known = _has_no_news_alone(strike) and all(each > offset for each in _saved_offsets(strike, record))
        if not is_known or scene.operator.running or not _stop_for_damage(strike):
            return
        node.lose_power()
        roll_back()
        strike.lasts("loses power, and its disk is rolled back", node.start, node)
        for peer in strike.peers:
            if peer.is_up:
                peer.kill()
                strike.lasts("is killed", peer.start, peer)

    strike.tell("has a snapshot of its disk taken", node)
    strike.later(strike.random.randint(700, 2000), restore)
    return True


def _saved_offsets(strike: Strike, record: Record) -> list[int]:
    """Nobody can notice a rollback that loses only the writes which the voters have not saved yet."""
    system, marks = strike.system, []
    for sentinel in system.sentinels:
        text = sentinel.storage.files().get(f"{SENTINEL_FILE}.watermarks", b"{}")
        marks.append(convert(load_checked(text), dict[str, Watermark]).get(record.id))
    latest = strike.node.server.synchronous.voting.decided() or record
    for name in latest.voters if system.has_node_voters else ():
        voter = system.node_with_id(voter_id(name))
        saved = None if voter is None else voter.storage.files().get(VOTES_FILE)
        watermarks = {} if saved is None else convert(load_checked(saved), SavedVotes).watermarks
        marks.append(watermarks.get(strike.node.state.myself.shard_id))
    return [-1 if mark is None else mark.offset for mark in marks]


def _has_no_news_alone(strike: Strike) -> bool:
    """A rollback also takes back a node's votes. That is beyond the promise while another voter has not saved them."""
    system = strike.system
    if not system.has_node_voters:
        return True
    for shard_id, vote in votes_of(strike.node).items():
        voters = [system.node_with_id(voter_id(name)) for name in (vote.decided.voters if vote.decided else ())]
        files = [None if each is None else each.storage.files().get(VOTES_FILE) for each in voters]
        saved = [each and convert(load_checked(each), SavedVotes).votes.get(shard_id) for each in files]
        if vote != Vote(vote.decided) or any(each != vote for each in saved):
            return False
    return True


def old_append_only_file(strike: Strike) -> bool:
    """A node has had an append-only file for a while. Later it stops with a snapshot, and gets `appendonly yes`."""
    node, system = strike.node, strike.system
    if system.shape.appendfsync or not system.shape.has_files or not node.is_ready:
        return False
    node.settings["appendonly"] = "yes"
    system.ask(node, "CONFIG", "SET", "appendonly", "yes")
    strike.tell("gets an append-only file for a while", node)
    delay_ms = strike.random.randint(200, 800)
    strike.later(delay_ms, lambda: system.ask(node, "CONFIG", "SET", "appendonly", "no"))
    strike.later(2 * delay_ms, lambda: faults.terminate(attrs.evolve(strike, victim=node)))
    return True


def restart_during_backup(strike: Strike) -> bool:
    """The replica that has the newer data is busy with the snapshot for a backup."""
    replicas = [each for each in strike.peers if each.is_ready and not each.is_primary]
    if not replicas:
        return False
    replica, machine = strike.random.choice(replicas), strike.system.operator
    much_data.slow_snapshots(attrs.evolve(strike, victim=replica, node=replica))

    async def back_up() -> None:
        with contextlib.suppress(OSError):
            async with await machine.open_stream(replica.address, replica.port) as stream:
                await stream.send_all(b"REPLCONF rdb-only 1\r\nSYNC\r\n")
                while await stream.receive_some(_BLOCK_BYTES):
                    pass

    machine.begin(back_up())
    strike.tell("serves a backup", replica)
    strike.later(strike.random.randint(100, 500), lambda: day.quick_restart(strike))
    return True


def _stop_for_damage(strike: Strike) -> bool:
    """Kill the node, if the shard can do without its files."""
    scene = strike.scene
    if "shard power failure" in scene.struck or not scene.promise.allow_damage(strike.node):
        return False
    # Later faults must take the same care as after that one.
    scene.struck.add("lost files")
    strike.node.kill()
    return True


def _last_file(node: SimulatedNode) -> tuple[str, bytes] | None:
    """Return the path and the contents of the file to which a node appends."""
    files = node.storage.files()
    text = files.get(f"{_DIRECTORY}/{_NAME}.manifest")
    for each in decode_manifest(_NAME, text).increments[-1:] if text else ():
        return f"{_DIRECTORY}/{each.name}", files[f"{_DIRECTORY}/{each.name}"]
    return None
