"""How a backup or a restore reports its progress and its errors."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final, Protocol, Self

import attrs

from trivet_client import ConnectionRejected
from trivet_deploy.admin.queries.connection import UNREACHABLE, describe
from trivet_deploy.meter import Meter
from trivet_deploy.tables import quoted_key
from trivet_node.replication.snapshot_parser import SnapshotError
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply

_EXAMPLES_MAX: Final = 10
_TEMPORARY_CODES: Final = frozenset(
    (
        "MOVED",
        "ASK",
        "TRYAGAIN",
        "CLUSTERDOWN",
        "LOADING",
        "BUSY",
        "READONLY",
        "UNBLOCKED",
        "NOMASTERLINK",
        "MASTERDOWN",
    )
)


class BackupError(Exception):
    """A backup or a restore has failed. The message is for users."""


class TemporaryError(BackupError):
    """A server has failed, or the cluster is changing. A later attempt can succeed."""


class Reporter(Protocol):
    # For work that a step waits for.
    meter: Meter

    def begin(self, step: str, total_bytes: int | None) -> None:
        """Start a step. None: its size is not known."""

    def advance(self, size_bytes: int) -> None:
        """Add to the progress of the present step."""

    def notify(self, text: str) -> None:
        """Show a sentence that stays visible."""


@attrs.define
class Tally:
    """A number of keys, and the names of the first ones."""

    count: int = 0
    _names: list[str] = attrs.field(factory=list, init=False)

    @classmethod
    def of(cls, keys: Iterable[tuple[int, bytes]]) -> Self:
        """Count keys, each of which comes after its database."""
        tally = cls()
        for database, key in sorted(keys):
            tally.add(key, database)
        return tally

    def add(self, key: bytes, database: int = 0) -> None:
        self.count += 1
        if len(self._names) < _EXAMPLES_MAX:
            self._names.append(quoted_key(key) + (f" (database {database})" if database else ""))

    def examples(self) -> str:
        """Return the end of a sentence that has named the count, such as `: 'a', 'b' and 5 more`."""
        more = f" and {self.count - len(self._names):,} more" if self.count > len(self._names) else ""
        return f": {', '.join(self._names)}{more}" if self._names else ""


@contextmanager
def errors_of(address: Address) -> Iterator[None]:
    """Turn the errors of a server and of its connection into a BackupError that names the server."""
    try:
        yield
    except ErrorReply as error:
        raise refusal(f"{address} replied", error) from error
    except ConnectionRejected as error:
        raise BackupError(f"{address}: {error}") from error
    except (SnapshotError, *UNREACHABLE) as error:
        raise TemporaryError(f"{address}: {describe(error)}") from error


def is_temporary(reply: object) -> bool:
    return isinstance(reply, ErrorReply) and reply.code in _TEMPORARY_CODES


def refusal(subject: str, error: ErrorReply) -> BackupError:
    """Return the exception for an error reply."""
    return (TemporaryError if is_temporary(error) else BackupError)(f"{subject}: {error}")
