"""Keeps the watermarks of the shards in a file beside the configuration file.

They change with each write, and no message waits for them. So they are saved in the background, and apart from the
votes, which must never wait for such a save. If the file is lost or damaged, the nodes tell the watermarks again.
"""

import json
from functools import partial
from pathlib import Path
from typing import Final

from trivet_sentinel.machine.state import Sentinel
from trivet_wire.host.host import Host
from trivet_wire.json_messages import convert, load_checked, with_checksum
from trivet_wire.record.messages import Watermark

# The least time between two saves.
_PAUSE_S: Final = 0.5


class WatermarkFile:
    def __init__(self, host: Host, sentinel: Sentinel, config_path: Path) -> None:
        self._host = host
        self._sentinel = sentinel
        self._path = config_path.with_name(f"{config_path.name}.watermarks")
        self._saved: dict[str, Watermark] = {}
        self._has_failed = False
        self._changed = host.event()

    def load(self) -> None:
        try:
            self._saved = convert(load_checked(self._host.disk.read(self._path)), dict[str, Watermark])
        except FileNotFoundError:
            return
        except (OSError, ValueError) as error:
            self._host.log("warning", f"Ignoring {self._path}: {error}. The nodes will report their offsets again.")
        self._sentinel.watermarks = dict(self._saved)

    def note_step(self) -> None:
        """Call this after each step of the machine."""
        if self._sentinel.watermarks != self._saved:
            self._changed.set()

    async def save_forever(self) -> None:
        while True:
            await self._changed.wait()
            watermarks = dict(self._sentinel.watermarks)
            try:
                await self._host.wait_for_disk(partial(self._write, watermarks))
            except OSError as error:
                self._warn(error)
            self._changed = self._host.event()
            self.note_step()
            await self._host.sleep(_PAUSE_S)

    def save_at_end(self) -> None:
        """Call this after save_forever() has ended."""
        try:
            if self._sentinel.watermarks != self._saved:
                self._write(self._sentinel.watermarks)
        except OSError as error:
            self._warn(error)

    def _write(self, watermarks: dict[str, Watermark]) -> None:
        self._host.disk.replace_file(self._path, [json.dumps(with_checksum(watermarks)).encode() + b"\n"])
        self._saved, self._has_failed = watermarks, False

    def _warn(self, error: OSError) -> None:
        if not self._has_failed:
            risk = "After a restart, this sentinel cannot tell a node that its disk was rolled back"
            self._host.log("warning", f"Cannot write {self._path}: {error}. {risk}. Make that directory writable.")
        self._has_failed = True
