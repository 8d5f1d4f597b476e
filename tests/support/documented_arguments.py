"""What Redis 7.0 has of our commands and their arguments, according to docs.json."""

from typing import Any

from trivet_node.commands.documentation import load

# The documented difference of a command that no version of Redis has begins so.
ONLY_OURS = "Only Trivet has it."
# Arguments that Redis does not have.
OWN_ARGUMENTS = {"cluster|failover": "epoch"}
# Scripts may call these, as in Redis 7.4.
IN_SCRIPTS = {"blmove", "blpop", "brpop", "brpoplpush", "bzpopmax", "bzpopmin", "wait"}
# Redis has changed the tips, flags, arity, history or deprecation of these since 7.0. Trivet has those of 7.4.
CHANGED_SINCE_7_0 = {
    *("acl|deluser", "acl|log", "acl|save", "acl|setuser", "client|kill", "client|pause", "client|setname"),
    *("cluster|shards", "cluster|slots", "command|getkeys", "command|getkeysandflags", "config|resetstat"),
    *("config|rewrite", "georadius_ro", "georadiusbymember", "georadiusbymember_ro", "latency|reset", "msetnx"),
    *("psetex", "quit", "randomkey", "scan", "setex", "setnx", "sinterstore", "xinfo|consumers", "xinfo|stream"),
    *("zrank", "zrevrank"),
}


def is_in_redis_7_0(name: str) -> bool:
    """Return whether Redis 7.0 has the command or subcommand."""
    entry = load()[name]
    return _is_old(entry) and not entry.get("difference", "").startswith(ONLY_OURS)


def _is_old(entry: dict[str, Any]) -> bool:
    return tuple(map(int, entry.get("since", "1.0").split(".")[:2])) <= (7, 0)


def arguments_of_7_0(arguments: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the arguments without those of later versions than Redis 7.0, at any depth."""
    return [
        argument | {"arguments": arguments_of_7_0(argument["arguments"])} if "arguments" in argument else argument
        for argument in arguments
        if _is_old(argument)
    ]
