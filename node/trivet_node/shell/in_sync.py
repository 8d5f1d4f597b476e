"""The small files of synchronous replication: the state file, the votes of this node, and the shared users."""

import errno
from collections.abc import Callable

from trivet_node.config.settings import Config
from trivet_node.server.drivers import InSyncControl
from trivet_node.shell.disk_worker import DiskWorker
from trivet_wire.host.host import Host


class InSyncFile(InSyncControl):
    def __init__(self, host: Host, name: str, worker: DiskWorker) -> None:
        self._worker = worker
        self._disk = host.disk
        self._path = host.disk.absolute(name)
        self.boot_id = host.boot_id()

    def load(self) -> str:
        try:
            return self._disk.read(self._path).decode(errors="replace")
        except OSError as error:
            # No file can have a name that is too long.
            if error.errno in (errno.ENOENT, errno.ENAMETOOLONG):
                return ""
            raise

    def store(self, text: str) -> None:
        self._disk.replace_file(self._path, [text.encode()])

    def start_store(self, text: str, ended: Callable[[OSError | None], None]) -> None:
        self._worker.start_call(lambda: self.store(text), ended)

    def finish_store(self) -> None:
        self._worker.finish()


def state_file_name(config: Config) -> str:
    """Nodes that share a directory differ in one of the two names."""
    return f"{config.appenddirname}-{config.appendfilename}.in-sync"


def users_file_name(config: Config) -> str:
    return f"{config.cluster_config_file if config.cluster_enabled else state_file_name(config)}.users"


def votes_file_name(config: Config) -> str:
    """The name of a cluster's voter contains its node ID, so its votes belong beside nodes.conf."""
    return f"{config.cluster_config_file if config.cluster_enabled else state_file_name(config)}.votes"
