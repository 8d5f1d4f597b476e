"""How a backup or a restore reports its progress and its errors."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, Protocol

from trivet_client import ConnectionRejected
from trivet_deploy.admin.queries.connection import UNREACHABLE, describe
from trivet_deploy.tables import key_text
from trivet_node.replication.snapshot_parser import SnapshotError
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply

_QUOTED_KEY_MAX: Final = 128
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
    def begin(self, step: str, total_bytes: int | None) -> None:
        """Start a step. None: its size is not known."""

    def advance(self, size_bytes: int) -> None:
        """Add to the progress of the present step."""

    def notify(self, text: str) -> None:
        """Show a sentence that stays visible."""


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


def quoted_key(key: bytes) -> str:
    """Return the beginning of a key, for a message."""
    return f"'{key_text(key[:_QUOTED_KEY_MAX])}'"


def refusal(subject: str, error: ErrorReply) -> BackupError:
    """Return the exception for an error reply."""
    return (TemporaryError if error.code in _TEMPORARY_CODES else BackupError)(f"{subject}: {error}")
