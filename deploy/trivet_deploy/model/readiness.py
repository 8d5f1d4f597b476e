"""Whether servers have taken their roles."""

from collections.abc import Sequence

from trivet_deploy.model.info import pairs
from trivet_wire.connection import Reply


def sentinel_problem(masters: Sequence[Reply], shards: int, replicas: int, sentinels: int) -> str:
    """Return why a sentinel is not ready, according to its reply to SENTINEL MASTERS, or an empty text.

    It must know so many shards, each with so many replicas, and all sentinels. No primary may be down.
    """
    known = [pairs(each) for each in masters]
    if len(known) < shards:
        return f"knows {len(known)} of {shards} shards"
    problems = [problem for shard in known if (problem := _shard_problem(shard, replicas, sentinels))]
    if problems and len(known) > 1:
        return f"{problems[0]}; {len(known) - len(problems)} of {len(known)} are ready"
    return "".join(problems)


def _shard_problem(shard: dict[str, str], replicas: int, sentinels: int) -> str:
    if "down" in shard["flags"]:
        return f"regards the primary of shard {shard['name']} as down"
    known_replicas, others = int(shard["num-slaves"]), int(shard["num-other-sentinels"])
    if known_replicas < replicas or others < sentinels - 1:
        return f"knows {known_replicas} replicas and {others} other sentinels of shard {shard['name']}"
    return ""
