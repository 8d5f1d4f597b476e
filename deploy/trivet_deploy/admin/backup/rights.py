"""Finds out whether each primary will accept the requests of a restore, before it deletes or overwrites anything.

A trial is a request that cannot change data, mostly because an argument is invalid. A server checks the user's rights
first, so its error tells whether it would accept the real request. ACL DRYRUN would need the rights of an
administrator, which the users in question lack.

Key patterns can exclude any single key. So unless a primary confirms that the user may write all keys, it gets a trial
for each of its keys. This takes a further pass over the files.
"""

from collections.abc import Sequence
from typing import Final

import trio

from trivet_deploy.admin.backup.contents import Contents, batches_by_owner
from trivet_deploy.admin.backup.large_keys import LargeKeys
from trivet_deploy.admin.backup.layout import TRANSFER_TIMEOUT_S, Primary, Servers
from trivet_deploy.admin.backup.reporting import BackupError, Reporter, errors_of
from trivet_deploy.admin.queries.connection import ConnectionPool
from trivet_deploy.admin.queries.runtime import Request
from trivet_deploy.tables import quoted_key
from trivet_node.persistence.rdb_reader import Record
from trivet_wire.reply_parsing import as_dict

# The last two refuse the writes of all users. OOM is not among them, because a flush ends it.
_REFUSALS: Final = ("NOPERM", "ERR unknown command", "MISCONF", "NOREPLICAS")


def probe_key(marker: bytes) -> bytes:
    """Return a key that never exists. A pattern for the markers of restores covers it, too."""
    return marker + b":probe"


async def check_commands(
    servers: Servers, primary: Primary, files: list[Contents], marker: bytes, *, flushes: bool
) -> None:
    """Raise BackupError if the primary would refuse a command of the restore, a database, or the marker key."""
    # DEL has no invalid form, and the marker of an interrupted restore must stay.
    trials: list[Request] = [_write(marker, is_string=True), ("DEL", probe_key(marker)), ("WAIT", "", ""), ("TIME",)]
    if any(contents.classes - {bytes, int} for contents in files):
        trials.append(_write(marker, is_string=False))
    if flushes:
        trials += [("FLUSHALL", "SYNC", "NEVER"), ("FUNCTION", "FLUSH", "NEVER")]
    trials += [("SELECT", database) for database in sorted({each for contents in files for each in contents.keys})]
    await check_trials(servers, primary, trials)


async def refusal_of_pieces(
    servers: Servers, primary: Primary, files: list[Contents], large_keys: LargeKeys
) -> str | None:
    """Return the error with which a primary would refuse to build large keys in pieces.

    Commands such as RPUSH have no invalid form. So the trials are queued in a transaction, which is discarded.
    """
    trials: list[list[Request]] = [[("MULTI",), ("EXEC",), ("MULTI",), ("DISCARD",)]]
    for contents in files:
        for value_class, key in contents.large_keys.items():
            trials.append([("MULTI",), *large_keys.example_commands(key, value_class), ("DISCARD",)])
    # Without the rights of the first trial, the others would run. A refused DISCARD spoils the connection.
    async with ConnectionPool(servers.options, TRANSFER_TIMEOUT_S) as pool:
        for requests in trials:
            with errors_of(primary.address):
                replies = await pool.get(primary.address).call_all(requests)
            for reply in replies:
                if str(reply).startswith((*_REFUSALS, "EXECABORT")):
                    return str(reply)
            if replies[0] != b"OK":
                return str(replies[0])
    return None


async def check_keys(servers: Servers, layout: list[Primary], files: list[Contents], reporter: Reporter) -> None:
    """Raise BackupError if the user may not write a key of the files on its primary. Raises OSError, too."""
    doubtful = [primary for primary in layout if not await _permits_all_keys(servers, primary)]
    if not doubtful:
        return
    now_ms = await servers.now_ms(layout[0].address)
    reporter.begin("Checking rights", sum(contents.size_bytes for contents in files))
    for parts in batches_by_owner(files, [primary.slots for primary in doubtful], now_ms, reporter):
        for primary, records in zip(doubtful, parts, strict=True):
            if records:
                await check_trials(servers, primary, _writes(records))
        await trio.lowlevel.checkpoint()


async def _permits_all_keys(servers: Servers, primary: Primary) -> bool:
    """Return False also if the server does not tell. With selectors, each command can have its own patterns."""
    [name] = await servers.call_all(primary.address, [("ACL", "WHOAMI")])
    if not isinstance(name, bytes):
        return False
    [reply] = await servers.call_all(primary.address, [("ACL", "GETUSER", name)])
    user = as_dict(reply) if isinstance(reply, list) else {}
    return user.get(b"keys") == b"~*" and not user.get(b"selectors")


def _write(key: bytes, *, is_string: bool) -> Request:
    return ("SET", key, "", "EX", 0) if is_string else ("RESTORE", key, -1, "")


def _writes(records: list[Record]) -> list[Request]:
    trials: list[Request] = []
    selected = 0
    for database, key, value, _ in records:
        if database != selected:
            selected = database
            trials.append(("SELECT", database))
        trials.append(_write(key, is_string=isinstance(value, bytes | int)))
    return trials


async def check_trials(servers: Servers, primary: Primary, trials: Sequence[Request]) -> None:
    """Raise BackupError if the reply to a trial shows that the primary would refuse the real request."""
    *replies, _ = await servers.call_all(primary.address, [*trials, ("SELECT", 0)])
    for (command, *arguments), reply in zip(trials, replies, strict=True):
        if str(reply).startswith(_REFUSALS):
            # Keys are the only arguments that the trials give as bytes.
            subject = "".join(f" for the key {quoted_key(each)}" for each in arguments if isinstance(each, bytes))
            raise BackupError(f"a restore needs {command!s}{subject}, but {primary.address} replied: {reply}")
