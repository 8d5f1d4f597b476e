"""`trivet bench --peaks`: the peak memory of a node when a write repeats, is replicated and is loaded.

The writes are the cases of the growth benchmark, which keep the size of their data. Those of a scene run one after the
other on a primary with a replica. Then a third node loads the append-only file with all of them. A process never
forgets its peak, so after a case that exceeds the limit, the next one gets new servers.
"""

import tempfile
import time
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import attrs
from rich.console import Console

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth.case import Case, Operation, Words, encode
from trivet_deploy.internal.bench.growth.run import Part, all_parts
from trivet_deploy.internal.bench.growth.stage import Player, raise_errors, with_reply
from trivet_deploy.internal.bench.growth.verdict import FACTOR
from trivet_deploy.internal.bench.servers import Server, running
from trivet_deploy.network import LOOPBACK
from trivet_wire.reply_reader import ErrorReply, Reply

_MIB: Final = 2**20
# The buffers of replication and the temporary objects of one command fit in this.
LIMIT_BYTES: Final = 24 * _MIB
_PIPELINE_MAX: Final = 64
_OPTIONS: Final = (
    *("--enable-debug-command", "local", "--auto-aof-rewrite-percentage", "0"),
    *("--repl-diskless-sync-delay", "0", "--repl-backlog-size", "1mb"),
)


@attrs.frozen
class Effort:
    """Scenes have `factor` times their usual size. A case runs `repeats` times, or until `seconds` have passed."""

    factor: int
    repeats: int
    seconds: float


FULL: Final = Effort(FACTOR, 2500, 1.0)
QUICK: Final = Effort(2, 250, 0.25)


@attrs.frozen
class Peak:
    """By how much the peak of the resident memory exceeds that of the primary before the first case of the scene."""

    case: str
    scene: str
    repeats: int
    primary_bytes: int
    replica_bytes: int
    # For the file with all cases that ran on the same servers.
    load_bytes: int = 0

    @property
    def is_listed(self) -> bool:
        return max(self.primary_bytes, self.replica_bytes, self.load_bytes) > LIMIT_BYTES


def bench_peaks(command: list[str], effort: Effort, only: str, console: Console) -> dict[str, Any]:
    """Print the peaks of each scene, and return those of all writes. `command` starts the node. Raises BenchError."""
    console.print("Growth of the peak memory in MB:\nprimary replica    load")
    results: list[Peak] = []
    # The other parts repeat these writes in a crowd or on a cluster node.
    for part in [part for part in all_parts(only) if part.values is None and not part.scene.setup]:
        for peaks in measure_peaks(part, command, effort):
            last = peaks[-1]
            sizes = " ".join(
                f"{size / _MIB:7.1f}" for size in (last.primary_bytes, last.replica_bytes, last.load_bytes)
            )
            verdict = f": too much, after {last.case}" if last.is_listed else ""
            console.print(f"{sizes}  {part.name}{verdict}", markup=False, soft_wrap=True)
            results += peaks
    if not results:
        raise BenchError(f"no write has {only!r} in its name")
    listed = sum(each.is_listed for each in results)
    console.print(f"{listed} of {len(results)} writes ran on a node that grew by more than {LIMIT_BYTES // _MIB} MB.")
    return {"peaks": [attrs.asdict(each) for each in results]}


def measure_peaks(part: Part, command: list[str], effort: Effort) -> Iterator[list[Peak]]:
    """Yield the peaks of the writes that have run on the same servers. Raises BenchError."""
    cases = deque(case for case in part.cases if case.operation is Operation.REQUESTS)
    while cases:
        with tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder:
            try:
                peaks = _measure_on_new_servers(part, cases, [*command, *_OPTIONS], effort, Path(folder))
            except (ErrorReply, OSError) as error:
                raise BenchError(f"the node fails in the scene '{part.name}': {error}") from error
        if peaks:
            yield peaks


def _measure_on_new_servers(
    part: Part, cases: deque[Case], command: list[str], effort: Effort, folder: Path
) -> list[Peak]:
    """Take cases until one exceeds the limit."""
    values = part.values_at(effort.factor)
    data = [*part.scene.fill(part.scene.size * effort.factor), *(values.requests(1) if values.kind else ())]
    peaks: list[Peak] = []
    with (
        running("primary", command, folder, "everysec") as primary,
        running("replica", [*command, "--replicaof", LOOPBACK, str(primary.port)], folder) as replica,
        primary.connect() as connection,
    ):
        pair = attrs.evolve(primary, replica=replica)
        pair.wait_until_idle()
        player = Player(pair, effort.factor, connection)
        with player.holding(part.scene, data, ()):
            base = _peak_bytes(primary)
            while cases and not (peaks and peaks[-1].is_listed):
                case = cases.popleft()
                if repeats := _repeat(player, case, values.words(0), effort):
                    pair.wait_until_idle()
                    grown = _peak_bytes(primary) - base, _peak_bytes(replica) - base
                    peaks.append(Peak(case.name, part.name, repeats, *grown))
        directory = Path(primary.call("CONFIG", "GET", "dir")[1].decode())
    if not peaks:
        return []
    with running("loader", command, folder, "everysec", directory) as loader:
        load_bytes = _peak_bytes(loader) - base
    return [attrs.evolve(peak, load_bytes=load_bytes) for peak in peaks]


def _repeat(player: Player, case: Case, words: Words, effort: Effort) -> int:
    """Repeat a case with the steps around it. Return how often, or 0 if it writes nothing."""
    steps = [text for text in (case.before, case.run, case.undo) if text]
    changes = _changes(player.server)
    _run_steps(player, steps, words)
    if _changes(player.server) <= changes:
        return 0
    repeats = 1
    end_s = time.monotonic() + effort.seconds
    while repeats < effort.repeats and time.monotonic() < end_s:
        if any("$reply" in text for text in steps):
            _run_steps(player, steps, words)
            repeats += 1
        else:
            count = min(repeats, _PIPELINE_MAX, effort.repeats - repeats)
            player.fill([encode(" ; ".join(steps), words)] * count)
            repeats += count
    return repeats


def _run_steps(player: Player, steps: list[str], words: Words) -> None:
    replies: list[Reply] = []
    for text in steps:
        replies = player.send(encode(text, with_reply(words, replies[0]) if "$reply" in text else words))
        raise_errors(replies)


def _changes(server: Server) -> int:
    return int(server.info("persistence")["rdb_changes_since_last_save"])


def _peak_bytes(server: Server) -> int:
    return int(server.info("memory")["used_memory_rss_peak"])
