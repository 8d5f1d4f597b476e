"""The users of a backup: the lines of ACL LIST, which have passwords only as hashes.

A restore of data only names the users that the target lacks, because somebody may have deleted them on purpose.
bring_back() creates them. It goes through all nodes, and asks each just before it changes that one. So a node that
shares its users with an earlier one gets no command, and a repetition completes an interrupted run.

A user that a node has with other rules than the backup is created nowhere: its old password may have been revoked.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import attrs

from trivet_deploy.admin.backup.layout import Primary, Servers
from trivet_deploy.admin.backup.reporting import BackupError, Reporter, TemporaryError, errors_of
from trivet_deploy.admin.queries.connection import ServerConnection
from trivet_deploy.admin.queries.sampling import ask_info, user_digest
from trivet_deploy.model.info import is_waiting, shares_users
from trivet_deploy.tables import key_text
from trivet_wire.connection import ErrorReply

# The line of ACL LIST of each user, by its name.
Users = Mapping[bytes, bytes]

# Every server has it.
_DEFAULT: Final = b"default"


@attrs.define
class Outcome:
    created: set[bytes] = attrs.field(factory=set)
    # Some nodes lack them, and others have them with other rules than the backup.
    differing: set[bytes] = attrs.field(factory=set)
    # Sentences about the nodes that may still lack a user.
    failures: list[str] = attrs.field(factory=list)
    are_shared: bool = True


def users_in(lines: Iterable[bytes]) -> Users:
    return {line.split(b" ", 2)[1]: line for line in lines}


def listed(names: Iterable[bytes]) -> str:
    return ", ".join(map(key_text, sorted(names)))


async def collect(servers: Servers, layout: Sequence[Primary]) -> tuple[Users | None, list[str]]:
    """Return the users of all primaries, or None if none tells them, and warnings. Raises TemporaryError."""
    owners = [primary for primary in layout if primary.slots]
    # A primary that serves no keys may have missed changes of users.
    serving = [primary for primary in owners if not is_waiting(primary.info)]
    found: list[Users] = []
    errors: list[BackupError] = []
    for primary in serving or owners:
        try:
            found.append(users_in(await servers.call(primary.address, "ACL", "LIST")))
        except BackupError as error:
            if serving and isinstance(error, TemporaryError):
                raise
            errors.append(error)
    if not found:
        return None, [f"Warning: the backup lacks the users, because ACL LIST has failed: {errors[0]}"]
    warnings = [f"Warning: the backup may lack users, because ACL LIST has failed: {error}" for error in errors]
    users = {name: line for each in reversed(found) for name, line in each.items()}
    if differing := {name for each in found for name, line in each.items() if not _is_same(line, users[name])}:
        warnings.append(f"Warning: the primaries differ in the users {listed(differing)}. The first one's are saved.")
    return users, warnings


async def missing_on_primaries(servers: Servers, users: Users) -> set[bytes]:
    """Return the users that at least one primary lacks. Raises BackupError."""
    wanted = users.keys() - {_DEFAULT}
    missing: set[bytes] = set()
    for primary in await servers.layout() if wanted else ():
        missing |= wanted.difference(await servers.call(primary.address, "ACL", "USERS"))
    return missing


async def bring_back(
    nodes: Sequence[ServerConnection], users: Users, reporter: Reporter, *, is_dry_run: bool = False
) -> Outcome:
    """Create the users that the nodes lack. Raises BackupError, but only before the first change."""
    outcome = Outcome()
    found: dict[ServerConnection, Users] = {}
    for node in nodes:
        try:
            with errors_of(node.address):
                is_shared = shares_users((await ask_info(node, "server")).info)
                found[node] = users_in(await node.call("ACL", "LIST"))
            outcome.are_shared &= is_shared
        except TemporaryError as error:
            outcome.failures.append(str(error))
    if not found:
        raise BackupError("; ".join(outcome.failures))
    if outcome.are_shared:
        for failure in outcome.failures:
            reporter.notify(f"{failure}. If that node shares its users, it gets them when it returns.")
        outcome.failures.clear()
    missing = {name for own in found.values() for name in users if name not in own}
    outcome.differing = {
        name for own in found.values() for name in missing & own.keys() if not _is_same(own[name], users[name])
    }
    wanted = {name: users[name] for name in sorted(missing - outcome.differing)}
    if is_dry_run:
        outcome.created = set(wanted)
        return outcome
    for node in found:
        try:
            with errors_of(node.address):
                await _create(node, wanted, outcome)
        except BackupError as error:
            outcome.failures.append(str(error))
    return outcome


async def _create(node: ServerConnection, users: Users, outcome: Outcome) -> None:
    """A user with a rule that the node does not know leaves the others possible."""
    for name, line in users.items():
        # ACL SETUSER would overwrite a user that somebody has created meanwhile.
        if await node.call("ACL", "GETUSER", name) is not None:
            continue
        try:
            await node.call("ACL", "SETUSER", name, *line.split(b" ")[2:])
            outcome.created.add(name)
        except ErrorReply as error:
            if "ACL SETUSER modifier" not in str(error):
                raise
            outcome.failures.append(f"{node.address} refuses the user {key_text(name)}: {error}")


def _is_same(line: bytes, other: bytes) -> bool:
    return user_digest(line) == user_digest(other)
