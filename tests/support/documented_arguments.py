"""The arguments of commands, as COMMAND DOCS and docs.json list them."""

from typing import Any

# Redis has changed the tips, flags, arity, history or deprecation of these since 7.0. Trivet has those of 7.4.
CHANGED_SINCE_7_0 = {
    *("acl|deluser", "acl|log", "acl|save", "acl|setuser", "client|kill", "client|pause", "client|setname"),
    *("cluster|shards", "cluster|slots", "command|getkeys", "command|getkeysandflags", "config|resetstat"),
    *("config|rewrite", "georadius_ro", "georadiusbymember", "georadiusbymember_ro", "latency|reset", "msetnx"),
    *("psetex", "quit", "randomkey", "scan", "setex", "setnx", "sinterstore", "xinfo|consumers", "xinfo|stream"),
    *("zrank", "zrevrank"),
}


def arguments_of_7_0(arguments: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the arguments without those of later versions than Redis 7.0, at any depth."""
    return [
        argument | {"arguments": arguments_of_7_0(argument["arguments"])} if "arguments" in argument else argument
        for argument in arguments
        if tuple(map(int, argument.get("since", "1.0").split(".")[:2])) <= (7, 0)
    ]
