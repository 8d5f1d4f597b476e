"""SENTINEL RECORD and SENTINEL VOTERS, for groups with synchronous replication."""

from collections.abc import Iterable
from typing import Final

from trivet_sentinel.commands.state import NO_SUCH_GROUP, Client, Command, Server, text
from trivet_sentinel.machine import record, voters
from trivet_sentinel.machine.state import Group, Sentinel
from trivet_wire import errors
from trivet_wire.record.messages import is_node, voter_id

# The number of sentinel IDs after each action.
_ACTIONS: Final = {"add": 1, "remove": 1, "replace": 2, "reset": 0}


def _ids(names: Iterable[str]) -> str:
    return " ".join(voter_id(name) for name in names)


def _record(server: Server, client: Client, arguments: list[bytes]) -> None:
    sentinel = server.sentinel
    group = sentinel.groups.get(text(arguments[2]))
    if group is None:
        client.reply.error(NO_SUCH_GROUP)
        return
    present = record.decided(sentinel, group)
    if present is None:
        client.reply.null_array()
        return
    available = voters.available(sentinel, group)
    fields = {
        "id": present.id,
        "version": str(present.version),
        "primary": present.primary.address,
        "members": " ".join(member.address for member in present.members),
        "voters": _ids(present.voters),
        "voter-kind": "nodes" if any(map(is_node, present.voters)) else "sentinels",
        "usable-voters": _ids(name for name in present.voters if name in available),
        "missing-voters": _ids(name for name in present.voters if name not in available),
        "non-voters": _ids(name for name in available if name not in present.voters),
        "wanted-voters": _ids(group.wanted_voters),
        "myself": record.voter(sentinel),
    }
    client.reply.map(len(fields))
    for name, value in fields.items():
        client.reply.bulk_text(name)
        client.reply.bulk_text(value)


def _voters(server: Server, client: Client, arguments: list[bytes]) -> None:
    name, action, *ids = (text(argument) for argument in arguments[2:])
    groups = [group for group in server.sentinel.groups.values() if name and name in (group.name, group.cluster)]
    if _ACTIONS.get(action.lower()) != len(ids) or not all(ids):
        client.reply.error(errors.SYNTAX)
    elif not groups:
        client.reply.error(NO_SUCH_GROUP)
    else:
        try:
            _change_voters(server.sentinel, groups, action.lower(), ids)
        except voters.Refused as refusal:
            client.reply.error(f"ERR {refusal}".encode())
        else:
            server.save_before_reply(client)


def _change_voters(sentinel: Sentinel, groups: list[Group], action: str, ids: list[str]) -> None:
    """Change the voters of all `groups` that need it, or raise Refused and change none."""
    old_id = ids[0] if action in ("remove", "replace") else ""
    new_id = ids[-1] if action in ("add", "replace") else ""
    records = [(group, present) for group in groups if (present := record.decided(sentinel, group))]
    if not records:
        raise voters.Refused("There are no voters: replication-mode sync has never been on")
    changes = []
    for group, present in records:
        if action == "reset":
            wanted = voters.after_reset(sentinel, group, present)
        else:
            wanted = voters.changed(sentinel, group, present, old_id, new_id)
        if wanted != present.voters:
            changes.append((group, present, wanted))
    if not changes and action == "reset":
        raise voters.Refused("A majority of the voters is available: use REPLACE")
    # With `replace-lost-voters`, the sentinels are often quicker than the operator.
    if not changes and action != "replace":
        raise voters.Refused("That sentinel is a voter already" if new_id else "That sentinel is not a voter")
    for change in changes:
        (voters.reset if action == "reset" else voters.request)(sentinel, *change)


SUBCOMMANDS: Final = (
    Command(
        "sentinel|record",
        3,
        _record,
        "Return the members and voters of a primary with synchronous replication",
        "admin",
        usage="<master-name>",
        is_own=True,
    ),
    Command(
        "sentinel|voters",
        -4,
        _voters,
        "Change the sentinels that vote on the members of a primary, or of all shards of a cluster",
        "admin",
        usage="<name> ADD <id> | REMOVE <id> | REPLACE <old-id> <new-id> | RESET",
        is_own=True,
    ),
)
