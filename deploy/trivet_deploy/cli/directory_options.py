"""Options that several commands of the launcher share."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar

import click

from trivet_deploy.errors import ExplainedError
from trivet_deploy.servers.launcher.known import find_temporary
from trivet_deploy.servers.launcher.temporary import NAMING_ADVICE
from trivet_wire.reply_reader import ErrorReply

F = TypeVar("F", bound=Callable[..., Any])


def cluster_options(command: F) -> F:
    """Let a command choose a cluster. Without these options, find() takes the temporary one, or else the only one."""
    port = click.option("--port", type=click.IntRange(1, 65535), help="Port of any server of the cluster.")
    folder = click.option("--dir", "folder", type=click.Path(path_type=Path), help="Folder of the cluster.")
    return port(folder(command))


def refuse_temporary(port: int | None, folder: Path | None, instead: str) -> None:
    """Raise ClickException if a command that starts or stops a whole cluster would mean temporary servers."""
    if (cluster := find_temporary(port, folder)) is not None:
        raise click.ClickException(
            f"here, the servers are those of `{cluster.servers.owner}`, which starts and ends them itself. {instead}. "
            f"{NAMING_ADVICE}"
        )


@contextmanager
def errors_shown() -> Iterator[None]:
    """Print the launcher's errors without a traceback. The exit status is 1."""
    try:
        yield
    except ExplainedError as error:
        raise click.ClickException(str(error)) from error
    except BrokenPipeError:
        raise
    except OSError as error:
        place = f"{error.filename}: " if error.filename else ""
        raise click.ClickException(f"{place}{error.strerror or error}") from error
    except Exception as error:
        from trivet_client import ConnectionRejected  # noqa: PLC0415 (a command that asks no server needs no client)

        if isinstance(error, ErrorReply | ConnectionRejected):
            raise click.ClickException(f"a server has refused a command: {error}") from error
        raise
