"""How a node comes to refuse commands with an error for as long as a test wants.

OOM and READONLY depend on what a command or a script does. So the node decides, because of a setting. For the other
errors the relay decides, by the flags that the node reports in COMMAND. Other nodes and sentinels notice nothing.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence

from trivet_deploy.faults.rules import Rule
from trivet_wire import errors
from trivet_wire.connection import Reply

ERRORS = ("LOADING", "BUSY", "OOM", "READONLY", "CLUSTERDOWN")
SETTINGS: Mapping[str, Mapping[str, str | int]] = {
    "OOM": {"maxmemory-policy": "noeviction", "maxmemory-clients": 0, "maxmemory": 1},
    "READONLY": {"min-replicas-max-lag": 10, "min-replicas-to-write": 1000},
}
# The fields of a row of COMMAND.
_NAME, _FLAGS, _KEY_SPECIFICATIONS, _SUBCOMMANDS = 0, 2, 8, 9
_BY_THE_RELAY: Mapping[str, tuple[bytes, Callable[[Reply], bool]]] = {
    "LOADING": (errors.LOADING, lambda row: b"loading" not in row[_FLAGS]),
    # EXEC must reach the node, which ends the transaction.
    "BUSY": (errors.busy(is_function=False), lambda row: b"allow_busy" not in row[_FLAGS] and row[_NAME] != b"exec"),
    "CLUSTERDOWN": (errors.CLUSTER_DOWN, lambda row: bool(row[_KEY_SPECIFICATIONS]) and b"pubsub" not in row[_FLAGS]),
}


def refusal_rule(error: str, ports: Sequence[int], command_table: Callable[[], Reply]) -> Rule | None:
    """Return the rule that the relay needs for one of ERRORS, if any. `command_table` returns the reply to COMMAND."""
    if error not in _BY_THE_RELAY:
        return Rule("read-only", ports) if error == "READONLY" else None
    text, is_refused = _BY_THE_RELAY[error]
    commands = [row[_NAME].decode() for row in _rows(command_table()) if is_refused(row)]
    return Rule("refuse", ports, commands=commands, error=text.decode())


def _rows(table: Reply) -> Iterator[Reply]:
    for row in table:
        yield from row[_SUBCOMMANDS] or [row]
