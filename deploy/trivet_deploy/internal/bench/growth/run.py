"""Runs the cases of the growth benchmark, scene by scene."""

import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import groupby
from pathlib import Path
from typing import Final, TypeVar

import attrs

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth.case import Case
from trivet_deploy.internal.bench.growth.samples import cases_by_place
from trivet_deploy.internal.bench.growth.scenes import (
    CROWD,
    NAMED_SCENES,
    PIPELINE_MAX,
    SEARCH,
    VALUE_SCENES,
    Scene,
    Values,
)
from trivet_deploy.internal.bench.growth.stage import Player, Script
from trivet_deploy.internal.bench.growth.verdict import FACTOR, Costs, Row
from trivet_deploy.internal.bench.servers import running
from trivet_node.server.modules import search_is_installed
from trivet_wire.process.portable import raise_open_files_limit
from trivet_wire.reply_reader import ErrorReply

_FACTORS: Final = (1, FACTOR)
# A case is listed only if the lowest costs of this many measurements still say so.
_MEASUREMENTS_MAX: Final = 3
_SPARE_FILES: Final = 500

_Case = TypeVar("_Case")
_Result = TypeVar("_Result")


@attrs.frozen
class Part:
    """Cases that run one after the other in a scene. They work on `values` if the scene has none of its own."""

    scene: Scene
    cases: Sequence[Case]
    values: Values | None = None

    @property
    def name(self) -> str:
        return self.scene.name if self.values is None else f"{self.scene.name}, {self.values.kind}"

    def values_at(self, factor: int) -> Values:
        scene = self.scene
        return self.values or Values(scene.kind, scene.size * factor, scene.style, scene.is_compact)

    def power(self, case: Case) -> int:
        """Return the power of the scene's size by which the cost may grow."""
        if self.values is not None:
            return 0
        return max(case.power, 1) if self.scene.is_compact else case.power


def all_parts(only: str = "") -> list[Part]:
    """Return the cases that have `only` in their name or in that of their scene. Search needs its extra."""
    cases = cases_by_place()
    parts = [Part(scene, cases[scene.kind]) for scene in VALUE_SCENES]
    parts += [
        Part(scene, cases[name]) for name, scene in NAMED_SCENES.items() if scene is not SEARCH or search_is_installed()
    ]
    small = {scene.kind: scene for scene in reversed(VALUE_SCENES) if scene.is_compact}
    parts += [Part(CROWD, cases[kind], Values(kind, each.size, each.style, True)) for kind, each in small.items()]
    chosen = [
        attrs.evolve(part, cases=[case for case in part.cases if only in case.name or only in part.name])
        for part in parts
    ]
    return [part for part in chosen if part.cases]


def measure_parts(
    parts: Sequence[Part], commands: Mapping[str, list[str]], pipeline: int = PIPELINE_MAX
) -> Iterator[Row]:
    """Yield a row for each case. The first of `commands` starts the node, the others its peers. Raises BenchError."""
    for _, similar in groupby(parts, lambda part: (part.scene.setup, part.scene.databases(part.scene.size))):
        on_same_servers = list(similar)
        with _players(on_same_servers[0].scene, commands) as players:
            for scene, same in groupby(on_same_servers, lambda part: part.scene):
                yield from _measure_scene(scene, list(same), players, pipeline)


def confirmed(cases: Sequence[_Case], measure: Callable[[Sequence[_Case]], Sequence[Row]]) -> list[Row]:
    """Measure all cases, and then again those that would be listed. By then a disturbance has usually ended."""
    rows = dict(zip(cases, measure(cases), strict=True))
    for _ in range(_MEASUREMENTS_MAX - 1):
        if suspects := [case for case, row in rows.items() if row.is_listed]:
            for case, row in zip(suspects, measure(suspects), strict=True):
                rows[case] = rows[case].lowest_with(row)
    return list(rows.values())


@contextmanager
def _players(scene: Scene, commands: Mapping[str, list[str]]) -> Iterator[list[Player]]:
    """Start two servers of each program, all at once: a cluster node serves only after two seconds."""
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder, ExitStack() as stack:

        def start(name: str, factor: int) -> Player:
            options = ["--enable-debug-command", "local", "--databases", str(scene.databases(scene.size * factor))]
            server = stack.enter_context(running(name, [*commands[name], *options], Path(folder), scene.setup))
            return Player(server, factor, stack.enter_context(server.connect()))

        with ThreadPoolExecutor(len(commands) * len(_FACTORS)) as pool:
            starts = [pool.submit(start, name, factor) for name in commands for factor in _FACTORS]
        yield [each.result() for each in starts]


def _measure_scene(scene: Scene, parts: Sequence[Part], players: Sequence[Player], pipeline: int) -> Iterator[Row]:
    data = {factor: list(scene.fill(scene.size * factor)) for factor in _FACTORS}
    clients = {factor: list(scene.clients(scene.size * factor)) for factor in _FACTORS}
    raise_open_files_limit(sum(len(clients[player.factor]) for player in players) + _SPARE_FILES)
    with ExitStack() as stack:

        def hold(player: Player) -> None:
            stack.enter_context(player.holding(scene, data[player.factor], clients[player.factor]))

        holders = list(_accepting(players, hold, scene.name))
        for part in parts:
            yield from _measure_part(part, holders, data, pipeline)


def _measure_part(
    part: Part, players: Sequence[Player], data: Mapping[int, Sequence[bytes]], pipeline: int
) -> list[Row]:
    values = {factor: part.values_at(factor) for factor in _FACTORS}
    words = {factor: [values[factor].words(number) for number in range(pipeline)] for factor in _FACTORS}
    requests = {factor: list(each.requests(pipeline)) if each.kind else [] for factor, each in values.items()}

    def measure(cases: Sequence[Case]) -> list[Row]:
        filled = list(_accepting(players, lambda player: player.fill(requests[player.factor]), part.name))
        rows = []
        for case in cases:
            scripts = {each: Script(case, words[each], part.scene.size * each, data[each]) for each in _FACTORS}
            rows.append(_measure_case(part, case, scripts, filled))
        return rows

    return confirmed(part.cases, measure)


def _measure_case(part: Part, case: Case, scripts: Mapping[int, Script], players: Sequence[Player]) -> Row:
    found = _accepting(players, lambda player: scripts[player.factor].cost_us(player), case.name)
    by_program: dict[str, list[float]] = {}
    for player, cost in found.items():
        by_program.setdefault(player.server.name, []).append(cost)
    costs: dict[str, Costs] = {name: (both[0], both[1]) for name, both in by_program.items() if len(both) == 2}
    node = costs.pop(players[0].server.name)
    return Row(case.name, part.name, part.scene.size, part.power(case), node, costs)


def _accepting(players: Sequence[Player], act: Callable[[Player], _Result], what: str) -> dict[Player, _Result]:
    """Return the result for each server. Leave out a peer that replies with an error: it may lack a command."""
    results = {}
    for player in players:
        try:
            results[player] = act(player)
        except ErrorReply as error:
            if player.server.name == players[0].server.name:
                raise BenchError(f"{player.server.name} refuses {what}: {error}") from error
    return results
