"""Which keys a user may find. The FT commands name no keys, so admission cannot check them.

Rights are the glob patterns of those selectors that allow the command, or None for all keys. They are plain data, so
that they can go to other shards.
"""

from collections.abc import Callable

from trivet_node.clients.client import RESTRICTED, Client
from trivet_wire.acl.selector import AccessRequest
from trivet_wire.glob import glob_match


def rights_of(client: Client, arguments: list[bytes], writes: bool = False) -> list[bytes] | None:
    """Return the patterns of the keys that the client may read, or write, in this request.

    `arguments[0]` must be the original name of the command, or `container|name`.
    """
    if client.user is None or client.flags & RESTRICTED == 0:
        return None
    request = AccessRequest(arguments[0].lower().decode(), arguments)
    patterns: list[bytes] = []
    for selector in client.user.selectors:
        if selector.check(request) is None:
            if selector.all_keys:
                return None
            patterns += [known.pattern for known in selector.keys if (known.writes if writes else known.reads)]
    return patterns


def rights_to_change(client: Client, arguments: list[bytes]) -> list[bytes] | None:
    """Return the patterns that count for a change of an index or an alias: those for reading and those for writing."""
    reads, writes = rights_of(client, arguments), rights_of(client, arguments, writes=True)
    return None if reads is None or writes is None else reads + writes


def include_prefixes(rights: list[bytes] | None, prefixes: tuple[bytes, ...]) -> bool:
    """Return whether the rights surely include every key that begins with one of the prefixes."""
    if rights is None:
        return True
    # After a backslash or an open bracket, the last star may stand for itself.
    open_ended = [each for each in rights if each.endswith(b"*") and b"\\" not in each and b"[" not in each]
    return b"*" in rights or all(any(glob_match(pattern, prefix) for pattern in open_ended) for prefix in prefixes)


def key_filter(rights: list[bytes] | None, prefixes: tuple[bytes, ...]) -> Callable[[bytes], bool] | None:
    """Return the test for each key of an index with these prefixes, or None if all keys pass."""
    if rights is None or include_prefixes(rights, prefixes):
        return None
    patterns = rights
    return lambda key: any(glob_match(pattern, key) for pattern in patterns)
