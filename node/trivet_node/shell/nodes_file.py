"""Saves nodes.conf without waiting for the disk. Only what depends on a save waits for it:

    messages    They wait with the save, in their order, because each one shows this node's epochs.
    commands    One that changes the cluster's state calls wait_for_save(), and answers peers meanwhile.
    clients     While ClusterState.is_saving, a primary acknowledges no write, and a member confirms no ledger.

A text of at most 4 KB overwrites the file at once, so that it survives the end of the process. If it must be durable,
one fsync follows in the background. A longer text replaces the file in the background, which takes two fsyncs. Saves
that come meanwhile share the next piece of work.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, NoReturn

import attrs

from trivet_node.cluster.config_file import encode_config
from trivet_node.cluster.effects import SaveConfig, Send
from trivet_node.cluster.state import ClusterState
from trivet_node.shell.disk_worker import DiskWorker
from trivet_node.values.progress import PROGRESS
from trivet_wire.host.file_lock import FileLock

_BRIEF_S: Final = 0.01
# If more messages wait for one save, the whole node waits.
_HELD_MAX_BYTES: Final = 64 * 1024 * 1024


@attrs.define
class _Save:
    # None if the file has the text already, and needs only an fsync.
    text: bytes | None = None
    holds_messages: bool = False
    holds_clients: bool = False
    messages: list[Send] = attrs.field(factory=list)
    size_bytes: int = 0


@attrs.define
class NodesFile:
    """`send` gets each message that may leave. `give_up` ends the process."""

    _lock: FileLock
    _state: ClusterState
    _worker: DiskWorker
    _send: Callable[[Send], None]
    _give_up: Callable[[str], NoReturn]
    # The save that runs, and the next one.
    _saves: list[_Save] = attrs.field(factory=list)
    # The process ends then, but other tasks can still run once.
    _has_failed: bool = False

    def save(self, effect: SaveConfig) -> None:
        if self._has_failed:
            raise SystemExit(1)
        saves, text = self._saves, encode_config(self._state).encode()
        try:
            is_written = all(each.text is None for each in saves) and self._lock.overwrite_lines(text)
        except OSError as error:
            self._fail(error)
        if is_written and not effect.durably:
            return
        if not saves[1:]:
            saves.append(_Save())
        saves[-1].text = None if is_written else text
        saves[-1].holds_messages |= effect.holds_messages
        saves[-1].holds_clients |= effect.durably or effect.holds_messages
        self._continue()

    def send_when_saved(self, message: Send) -> None:
        if self._has_failed:
            return
        for save in reversed(self._saves):
            if save.holds_messages:
                save.messages.append(message)
                save.size_bytes += len(message.data)
                if save.size_bytes > _HELD_MAX_BYTES:
                    self._worker.finish()
                return
        self._send(message)

    def wait_for_save(self) -> None:
        while self._state.is_saving:
            if self._has_failed:
                raise SystemExit(1)
            if self._worker.wait(_BRIEF_S):
                self._worker.go_on()
            else:
                PROGRESS.report()

    def _continue(self) -> None:
        self._state.is_saving = any(each.holds_clients for each in self._saves)
        if self._saves and not self._worker.is_busy():
            text = self._saves[0].text
            call: Callable[[], None] = self._lock.sync if text is None else partial(self._lock.replace_lines, text)
            self._worker.start_call(call, self._ended)

    def _ended(self, error: OSError | None) -> None:
        if error is not None:
            self._fail(error)
        for message in self._saves.pop(0).messages:
            self._send(message)
        self._continue()

    def _fail(self, error: OSError) -> NoReturn:
        """Without its epochs on disk, this node could vote twice, or claim slots that it has lost."""
        # The node sends its last output as it ends, and none of that may depend on this save.
        self._has_failed = self._state.is_saving = True
        self._give_up(f"Fatal: can't update cluster config file {self._lock.path}: {error.strerror}")
