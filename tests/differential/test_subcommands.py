"""Every subcommand with different numbers of arguments, in lower and upper case, compared with redis-server 7.0.

The tests compare errors for wrong numbers of arguments and for unknown subcommands.
"""

from typing import Final

import pytest

from tests.differential.harness.conversations import converse
from tests.support.documented_arguments import is_in_redis_7_0
from tests.support.processes import ServerProcess
from trivet_node.commands.table import COMMANDS

pytestmark = pytest.mark.long

Pair = tuple[ServerProcess, ServerProcess]

_ARGUMENTS: Final = (
    "",
    "a",
    "a b",
    "a b c",
    "a b c d",
    "a b c d e f g h",
    "'' ''",
    "-1",
    "-1 -1",
    "99999999999999999999",
)
# With valid arguments, these depend on the process, block, or close other connections.
_SPEAKS_OF_ITSELF: Final = {
    # The last two also name JSON and search.
    *("acl|genpass", "acl|cat", "module|list"),
    *("client|id", "client|info", "client|list", "client|kill", "client|reply", "client|pause", "memory|stats"),
    *(
        "memory|malloc-stats",
        "command|count",
        "command|docs",
        "command|info",
        "command|list",
        "slowlog|get",
        "slowlog|len",
    ),
    *(
        "config|get",
        "config|rewrite",
        "function|dump",
        "latency|histogram",
        "latency|doctor",
        "memory|doctor",
        "acl|help",
        "client|help",
        "acl|genpass",
    ),
}
_SUBCOMMANDS: Final[dict[str, list[str]]] = {
    command.name: [name.decode() for name, row in command.subcommands.items() if is_in_redis_7_0(row.name)]
    for command in COMMANDS
    if command.subcommands and is_in_redis_7_0(command.name)
}


@pytest.mark.parametrize("resp3", [False, True], ids=["resp2", "resp3"])
@pytest.mark.parametrize("container", sorted(_SUBCOMMANDS))
def test_wrong_arguments_are_refused_as_redis_does(pair: Pair, container: str, resp3: bool) -> None:
    lines = [container, container.upper()]
    for name in [*_SUBCOMMANDS[container], "nonsense"]:
        given = [
            arguments
            for arguments in _ARGUMENTS
            if f"{container}|{name}" not in _SPEAKS_OF_ITSELF or arguments not in ("", "-1", "99999999999999999999")
        ]
        lines += [f"{container} {name} {arguments}" for arguments in given]
        lines += [f"{container} {name.upper()} {arguments}" for arguments in given[:4]]
    if container == "command":
        # The first two get the whole table. Redis 7.0 demands one more argument for GETKEYS.
        lines = [line for line in lines[2:] if "getkeys" not in line.lower() or len(line.split()) != 3]
    # Redis accepts a user without a name, which its files cannot hold. See docs/compatibility.md.
    lines = [line for line in lines if line != "acl setuser '' ''"]
    ours, real = (converse(server, lines, resp3) for server in pair)
    for line, one, other in zip(lines, ours, real, strict=False):
        assert one == other, line
    assert len(ours) == len(real)
