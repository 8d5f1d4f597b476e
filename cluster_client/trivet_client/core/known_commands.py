"""The keys and flags of Trivet's commands, which include all of Redis 7.0.

With them a client routes commands before it has connected, and needs no permission for COMMAND.
"""

from typing import Final

from trivet_client.core.command_table import CommandInfo, KeySpec
from trivet_wire.command_facts import GROUPS


def _commands() -> dict[bytes, CommandInfo]:
    rows: list[tuple[bytes, tuple[KeySpec, ...], frozenset[str]]] = []
    for places, words, names in GROUPS:
        facts = tuple(KeySpec(*place) for place in places), frozenset(words.split())
        rows += [(name, *facts) for name in names.encode().split()]
    commands = {name: CommandInfo(key_specs, flags) for name, key_specs, flags in rows if b"|" not in name}
    for name, key_specs, flags in rows:
        if b"|" in name:
            commands[name.partition(b"|")[0]].subcommands[name] = CommandInfo(key_specs, flags)
    # Servers describe the target of SORT as unknown.
    commands[b"sort"] = CommandInfo((KeySpec(None, 1), KeySpec(b"STORE", 2)))
    # Only sentinels have it.
    commands[b"sentinel"] = CommandInfo(())
    # Servers call it a read. But each one moves the cursor, so the client must not repeat it.
    commands[b"ft.cursor"] = CommandInfo(())
    return commands


KNOWN_COMMANDS: Final = _commands()
