"""A store for scripts and notebooks: `trivet_deploy.embedded()`. process/saving.py explains its files."""

import math
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Self

from trivet_deploy.errors import LocalServerError, require_unix
from trivet_deploy.network import LOOPBACK
from trivet_deploy.testing.in_process.embedded import originals, system
from trivet_deploy.testing.in_process.embedded.backend import EmbeddedBackend
from trivet_deploy.testing.in_process.embedded.messages import Unsaved, Whereabouts
from trivet_deploy.testing.standalone import LocalServer
from trivet_wire.process import portable


class EmbeddedStore:
    """The running node that embedded() returns. It ends with close(), its `with` block, or the interpreter."""

    def __init__(self, group: LocalServer, directory: Path | None) -> None:
        # `redis://host:port`, for any client. The parts are also in `host` and `port`.
        self.url = group.url
        self.host = LOOPBACK
        self.port = group.nodes[0].port
        # Where the data is kept. None if it is only in memory.
        self.directory = directory
        assert isinstance(group.backend, EmbeddedBackend)
        self._server = group
        self._group = group.backend.group
        # The other arguments of embedded(), and how often it has returned this store.
        self._arguments: object = None
        self._users = 1
        self._group.helper.at_exit[self._group.number] = self._close_at_exit

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with _Open.lock:
            self._users -= 1
            if self._users <= 0:
                self.close()

    def __repr__(self) -> str:
        return f"<embedded Trivet at {self.host}:{self.port}, in {self.directory or 'memory'}>"

    def log(self) -> str:
        """Return what the node has logged."""
        return self._server.log()

    def close(self) -> None:
        """Save the data, and end the node. A second call does nothing.

        Raises LocalServerError if saving fails. Then the node goes on, so you can free the disk and call close() again.
        """
        match self._save_and_end():
            case Unsaved.REFUSED, text:
                raise LocalServerError(f"{text}\nThe store is still open. Remove the cause, and call close() again.")
            case _, text:
                raise LocalServerError(text)

    def _save_and_end(self) -> tuple[Unsaved, str] | None:
        with _Open.lock:
            if self not in _Open.stores:
                return None
            problem: tuple[Unsaved, str] | None = None
            if self.directory is not None and self._group.is_gone():
                text = f"the process of the store has ended. The append-only file in {self.directory} has its writes"
                problem = Unsaved.FAILED, text
            elif self.directory is not None:
                problem = self._group.call("save")
            if problem is None or problem[0] is not Unsaved.REFUSED:
                self._end()
            return problem

    def _end(self) -> None:
        _Open.stores.remove(self)
        self._server.close()

    def _close_at_exit(self) -> None:
        """A directory that the program has deleted, such as a temporary one, is no failure."""
        if self.directory and (problem := self._save_and_end()) and problem[0] is not Unsaved.DIRECTORY_DELETED:
            sys.stderr.write(f"trivet: {problem[1]}\n")

    def _whereabouts(self, directory: str | None) -> Whereabouts:
        if directory is None or self.directory is None:
            return Whereabouts.ELSEWHERE
        if self._group.is_gone():
            return Whereabouts.HERE if Path(directory).resolve() == self.directory else Whereabouts.ELSEWHERE
        return Whereabouts(self._group.call("whereabouts", directory))


class _Open:
    """The open stores of this process."""

    stores: list[EmbeddedStore] = []  # noqa: RUF012
    lock = originals.thread.RLock()

    @classmethod
    def forget(cls) -> None:
        cls.stores, cls.lock = [], originals.thread.RLock()


portable.register_at_fork(after_in_child=_Open.forget)


def embedded(
    directory: str | os.PathLike[str] | None = None,
    *,
    settings: Mapping[str, str | int] | None = None,
    password: str = "",
    port: int | None = None,
) -> EmbeddedStore:
    """Start a node for this process, and return when it has loaded its data. Clients connect to its `url`.

    It keeps its data in `directory`, which it creates if need be, or only in memory. `settings` are settings of
    redis.conf. Without a `port`, it takes a free one. Raises LocalServerError.

    If this process has the directory open already, as when a notebook's cell runs again, you get the same store, and
    only the last `with` block closes it. The other arguments must then be the same. That also holds for
    a store in memory with the same `port`.

    A store that ends normally leaves `dump.rdb`, which `trivet node --dir` opens too. After `kill -9` or SHUTDOWN, the
    acknowledged writes are in an append-only file, which such a node also reads. If there are both, this function
    reads the newer one, or raises an error that names both. It changes nothing if another program uses the directory
    or a file is damaged. Only their owner can read the files. A store follows its directory if you rename it. If you
    delete its files, the next call begins an empty store.

    All embedded servers, also those of fixtures, have these limits:

    - The child of a fork() can connect to them, but only the parent can break or close them.
    - They work in an application from PyInstaller, but not with other tools that freeze applications.
    - INFO shows no processor time, and only the memory that the node counts itself.
    - They share one limit of open files. Beyond it, clients get `ERR max number of clients reached`.
    - While a test has stopped the clock, the timeouts of commands such as BLPOP run in real time.
    """
    path = None if directory is None else _absolute(directory)
    if path is None:
        settings = {"appendonly": "no", **(settings or {})}
    elif "appendonly" in {name.lower() for name in settings or {}}:
        raise LocalServerError("a store with a directory always has an append-only file; `appendfsync` sets its speed")
    backend = EmbeddedBackend(path)
    # Loading takes as long as the data needs.
    backend.timeout_s = math.inf
    server = LocalServer(settings=settings, password=password, server=backend, port=port)
    arguments = dict(settings or {}), password, port
    with _Open.lock:
        if (store := _open_already(path, port, arguments)) is not None:
            store._users += 1
            return store
        store = EmbeddedStore(server.start(), None if path is None else Path(path).resolve())
        store._arguments = arguments
        _Open.stores.append(store)
        return store


def _absolute(directory: str | os.PathLike[str]) -> str:
    if not isinstance(directory, str | os.PathLike) or directory == "":
        raise LocalServerError(f"name a directory, or none for a store in memory, not {directory!r}")
    require_unix("a store with a directory", "a store in memory, WSL or the container image")
    path = os.path.expanduser(directory)
    return path if path.startswith("/") else f"{system.native.getcwd()}/{path}"


def _open_already(path: str | None, port: int | None, arguments: object) -> EmbeddedStore | None:
    """Return the store that embedded() can return again. End one that has its place, but cannot serve."""
    for store in list(_Open.stores):
        whereabouts = store._whereabouts(path)
        if whereabouts is Whereabouts.DELETED_HERE:
            store._end()
        elif whereabouts is Whereabouts.HERE or (path is None and store.directory is None and store.port == port):
            if store._server.nodes[0].state != "running":
                store._end()
            elif store._arguments == arguments:
                return store
            else:
                raise LocalServerError(f"{store!r} is open with other arguments; close() that store first")
    return None
