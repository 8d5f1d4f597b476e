"""The state file in a cluster's folder: the plan, the processes, and whether the cluster has been formed."""

import json
import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import attrs

from trivet_deploy.errors import ExplainedError
from trivet_deploy.servers.launcher import renames
from trivet_deploy.servers.launcher.plan import ClusterPlan, Options, plan_from_document
from trivet_deploy.servers.supervisor.processes import ProcessId
from trivet_wire.process import portable
from trivet_wire.process.files import replace_file, temporary_path

_FILE_NAME = "cluster.json"
_VERSION = 2


class StateError(ExplainedError):
    """The state file is unusable. The message contains its path."""


@attrs.frozen
class ClusterState:
    """The state of a cluster. `processes` are the latest processes by their names in the plan."""

    plan: ClusterPlan
    formed: bool
    processes: dict[str, ProcessId]

    def running(self) -> dict[str, ProcessId]:
        return {name: process for name, process in self.processes.items() if process.is_running()}


def state_home() -> Path:
    """Return the folder with the clusters of this user (XDG)."""
    return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state") / "trivet"


def default_folder(port: int) -> Path:
    """Return the default folder of the cluster whose first node has `port`."""
    return state_home() / f"cluster-{port}"


@contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Keep other commands from changing the cluster in `folder` during the block. Raises OSError."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        portable.lock_file(descriptor, waits=True)
        yield
    finally:
        os.close(descriptor)


def load(folder: Path) -> ClusterState | None:
    """Return the state of the cluster in `folder`, or None if there is none. Raises StateError."""
    path = folder / _FILE_NAME
    try:
        if renames.is_unfinished(folder):
            raise StateError(f"a change of the cluster is unfinished: run `trivet up --dir {shlex.quote(str(folder))}`")
        document = _migrated(json.loads(path.read_bytes()))
        if document["version"] != _VERSION:
            raise StateError(f"{path} was written by another version of Trivet. {_way_out(folder)}")
        processes = {name: ProcessId(**process) for name, process in document["processes"].items()}
        return ClusterState(
            plan_from_document(document["plan"]),
            bool(document["formed"]),
            {name: process for name, process in processes.items() if not _runs_elsewhere(process, folder)},
        )
    except FileNotFoundError:
        return None
    except OSError as error:
        raise StateError(f"cannot read {path}: {error.strerror}") from error
    except (ValueError, KeyError, TypeError) as error:
        raise StateError(f"{path} is not a state file of Trivet: {error}. {_way_out(folder)}") from error


def is_other_cluster(other: Path, folder: Path) -> bool:
    """Return whether `other` is the folder of a cluster, and not the same as `folder`."""
    try:
        return (other / _FILE_NAME).exists() and not other.samefile(folder)
    except OSError:
        return False


def _runs_elsewhere(process: ProcessId, folder: Path) -> bool:
    """Return whether a server's log is in another cluster. The copy of a folder names the processes of the original."""
    log = process.output_path()
    return log is not None and is_other_cluster(log.parent.parent, folder)


def _migrated(document: dict[str, Any]) -> dict[str, Any]:
    """Return the document of an earlier version in the present form. The file changes at the next save()."""
    if document["version"] == 1:
        # There were only clusters, on the loopback address and without a password.
        options = attrs.asdict(Options())
        return {**document, "version": 2, "plan": {**document["plan"], "options": options}}
    return document


def _way_out(folder: Path) -> str:
    return (
        f"If servers of this cluster still run, end each by `pkill -x NAME`: the folders in {folder} have their names. "
        "Then move that folder away"
    )


def path_in(folder: Path) -> Path:
    return folder / _FILE_NAME


def encode(state: ClusterState) -> str:
    return json.dumps({"version": _VERSION, **attrs.asdict(state)}, indent=2) + "\n"


def save(folder: Path, state: ClusterState) -> None:
    # It can contain a password, so no other user may read it, nor the file that will take its place.
    temporary_path(folder / _FILE_NAME, os.getpid()).touch(mode=0o600)
    with suppress(FileNotFoundError):
        (folder / _FILE_NAME).chmod(0o600)
    replace_file(folder / _FILE_NAME, [encode(state).encode()], durably=False)


def remove(folder: Path) -> None:
    (folder / _FILE_NAME).unlink(missing_ok=True)
