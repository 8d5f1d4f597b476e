"""The state files of synchronous replication in the folder of a stopped cluster.

Here all files lie side by side and no server runs, so the launcher knows what no single server can know.
"""

import re
from collections.abc import Iterator
from pathlib import Path

from trivet_deploy.servers.launcher.folders import config_path, data_directory, write_private
from trivet_deploy.servers.launcher.plan import ClusterPlan, ServerPlan, sentinel_config
from trivet_node.server.synchronous.machine.identity import SavedState, parse_state
from trivet_wire.config_text import config_lines, file_text, lines_of, words_of
from trivet_wire.host.disk import TEMPORARY_PREFIX
from trivet_wire.record.messages import Record, Vote, encode_votes, parse_vote, sentinel_id


def state_paths(folder: Path, server: ServerPlan) -> list[Path]:
    """Return the state files of a node, without the unfinished ones that a crash has left."""
    paths = data_directory(folder, server).glob("*.in-sync")
    return sorted(path for path in paths if not re.match(rf"{TEMPORARY_PREFIX}\d+\.", path.name))


def _states(folder: Path, plan: ClusterPlan) -> dict[Path, SavedState]:
    """Return the state files of all nodes. Raises ValueError if one is missing, damaged or in another place."""
    if plan.added:
        raise ValueError("the files of added nodes are unknown")
    states = {}
    for node in plan.nodes:
        (path,) = state_paths(folder, node)
        states[path] = parse_state(path.read_text())
    return states


def restore_voters(folder: Path, plan: ClusterPlan) -> list[str]:
    """Give sentinels without a file the names and votes of the lost voters. Return those sentinels. Raises OSError.

    A node saves each version of its shard's configuration before it acts on it. So the latest version in any file is
    the last that has had an effect, and the voters may forget all else.
    """
    lost = [each for each in plan.sentinels if not config_path(folder, each).exists()]
    try:
        states = _states(folder, plan).values() if lost else ()
        votes = [vote for each in plan.sentinels if each not in lost for vote in _votes(config_path(folder, each))]
    except ValueError:
        return []
    known = [(plan.monitored_name + f"-{one.shard_id[:8]}" * bool(one.shard_id), one.record) for one in states]
    known += [(group, record) for group, _, record in votes]
    records = [(group, record) for group, record in known if record is not None]
    latest = dict(sorted(records, key=lambda pair: pair[1].version))
    tokens = {token for _, token, _ in votes}
    voters = {name for record in latest.values() for name in record.voters if name.partition("-")[2] not in tokens}
    if len(voters) > len(lost) or len({record.id for _, record in records}) != len(latest):
        return []
    for sentinel, voter in zip(lost, sorted(voters), strict=False):
        path, token = config_path(folder, sentinel), voter.partition("-")[2]
        texts = encode_votes({group: Vote(record) for group, record in latest.items()}, token)
        lines = [("sentinel", "vote", group, token, text) for group, text in texts.items()]
        path.parent.mkdir(mode=0o700, exist_ok=True)
        own = config_lines(("sentinel", "myid", sentinel_id(voter)), *lines)
        write_private(path, sentinel_config(sentinel, plan, path.parent) + own)
    return [sentinel.name for sentinel in lost[: len(voters)]]


def _votes(path: Path) -> Iterator[tuple[str, str, Record | None]]:
    """Yield the group, the token and the decided record of each vote in a sentinel's file. Raises ValueError."""
    lines = map(words_of, lines_of(file_text(path.read_bytes(), path)))
    votes = [words[2:] for words in lines if words and words[:2] == ["sentinel", "vote"]]
    for group, token, vote in votes:
        yield group, token, parse_vote(vote, token, len(votes)).decided
