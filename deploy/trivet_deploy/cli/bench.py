"""`trivet bench`: measures speed, memory or hit rates, prints a table, and writes the figures as JSON."""

import datetime
import json
import os
import platform
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from itertools import chain, groupby
from pathlib import Path
from typing import Any

import attrs
import click
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

from trivet_deploy.internal.bench import all_data, overwrites, proxy_crowd
from trivet_deploy.internal.bench.cases import (
    FULL_CACHE,
    Case,
    held_out_cases,
    history_cases,
    leading_cases,
    standard_cases,
)
from trivet_deploy.internal.bench.clients import bench_clients
from trivet_deploy.internal.bench.delays import WORKS, Work, measure_delays
from trivet_deploy.internal.bench.documents import QUICK_SIZES, SIZES, bench_documents
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.failovers import bench_failovers
from trivet_deploy.internal.bench.features import EMBEDDED, feature_cells, measure_features
from trivet_deploy.internal.bench.growth.peaks import FULL, QUICK, bench_peaks
from trivet_deploy.internal.bench.growth.run import all_parts, measure_parts
from trivet_deploy.internal.bench.growth.silence import MEMBERS, QUICK_MEMBERS, bench_silence
from trivet_deploy.internal.bench.growth.whole_values import chosen_operations, measure_whole_growth
from trivet_deploy.internal.bench.hit_rates import POLICIES, QUICK_REQUESTS, REQUESTS, measure_hit_rates
from trivet_deploy.internal.bench.large.command import BUDGET_S, REAL_SIZES, SIMULATED_SIZES, LargeOptions, bench_large
from trivet_deploy.internal.bench.libraries.run import bench_libraries
from trivet_deploy.internal.bench.measure import Measurement, measure, prepare
from trivet_deploy.internal.bench.memory import (
    CACHED_STRING,
    COUNT,
    EXPIRING_FIELD,
    KINDS,
    QUICK_COUNT,
    Kind,
    measure_growth,
)
from trivet_deploy.internal.bench.proxy import bench_proxy
from trivet_deploy.internal.bench.receipts import bench_receipts
from trivet_deploy.internal.bench.replication import (
    ASYNC,
    SYNC,
    default_cases,
    durable_cases,
    measure_durable,
    measure_replication,
    replication_cases,
)
from trivet_deploy.internal.bench.sandbox import bench_sandbox
from trivet_deploy.internal.bench.servers import (
    Server,
    node_command,
    redis_server_command,
    require_compiled,
    running,
)
from trivet_deploy.internal.bench.summary import mean_ratio, summarize
from trivet_deploy.internal.bench.tables import (
    delay_table,
    figures_table,
    growth_table,
    hit_rate_table,
    memory_table,
    speed_table,
)
from trivet_deploy.tables import Terminal

_NODE = "node"
_REDIS = "redis-server"
_QUICK_SCALE = 0.25


@attrs.frozen
class Options:
    """The options of the measurement."""

    rounds: int
    quick: bool
    only: str
    python: str
    leading: bool = False


@attrs.frozen
class _Program:
    """A server program. `name` is unique in a run, and `build` is the version of a peer."""

    name: str
    build: str
    command: list[str]
    has_field_expiry: bool = True


@click.command("bench")
@click.option("--libraries", is_flag=True, help="Compare the CPU time for a job or request of Celery, BullMQ and more.")
@click.option("--memory", is_flag=True, help="Compare the memory of a key or member instead of the speed.")
@click.option("--hit-rates", is_flag=True, help="Compare how many keys a cache with a memory limit still has.")
@click.option("--features", is_flag=True, help="Compare the CPU time of each feature through each interface.")
@click.option("--growth", is_flag=True, help="List the commands that grow too fast with size, or cost far more.")
@click.option("--silence", is_flag=True, help="Measure how long all work on a million members delays sentinels.")
@click.option("--peaks", is_flag=True, help="Measure the peak memory when a write repeats, is replicated and loaded.")
@click.option("--delays", is_flag=True, help="Compare how long large requests and snapshots delay other clients.")
@click.option(
    "--all-data", "of_all_data", is_flag=True, help="Compare saves and loads, and time the tools on all data."
)
@click.option("--sync", is_flag=True, help="Compare synchronous replication with asynchronous, and with WAIT on peers.")
@click.option(
    "--durable", is_flag=True, help="Compare durable writes while each fsync takes 2 ms longer. Needs strace."
)
@click.option(
    "--failovers", is_flag=True, help="Compare how long vanished hosts, crashes and stops delay writes, also in etcd."
)
@click.option("--receipts", is_flag=True, help="Measure the speed of sessions, and the memory of abandoned ones.")
@click.option("--history", is_flag=True, help="Compare writes with and without the history of the append-only file.")
@click.option("--clients", is_flag=True, help="Compare trivet_client with other libraries: CPU time, and outages.")
@click.option("--embedded", is_flag=True, help="Compare embedded servers with fakeredis, as --features does.")
@click.option(
    "--proxy",
    is_flag=True,
    help="Compare trivet proxy with HAProxy, and let it hold many connections. --only failover times failovers.",
)
@click.option("--sandbox", is_flag=True, help="Compare the CPU time of every function that scripts can call.")
@click.option("--documents", is_flag=True, help="Measure JSON, and compare search with RediSearch and with numpy.")
@click.option("--large", is_flag=True, help="Measure the start, the idle cost and failovers of large clusters.")
@click.option("--nodes", default=REAL_SIZES, show_default=True, metavar="N,...", help="With --large: the real sizes.")
@click.option(
    "--simulated-nodes",
    default=SIMULATED_SIZES,
    show_default=True,
    metavar="N,...",
    help="With --large: the simulated sizes.",
)
@click.option(
    "--budget",
    "budget_s",
    type=click.IntRange(min=1),
    default=BUDGET_S,
    show_default=True,
    help="With --large: the CPU seconds for each simulated size.",
)
@click.option(
    "--peer",
    "peers",
    multiple=True,
    default=[_REDIS],
    show_default=True,
    metavar="PROGRAM",
    help="A server to compare with, such as valkey-server. Repeat it for several.",
)
@click.option("--leading", is_flag=True, help="Only the typical work of a cache, and the memory of its keys.")
@click.option(
    "--rounds",
    type=click.IntRange(min=1),
    default=5,
    show_default=True,
    help="How often each case runs on each server.",
)
@click.option("--quick", is_flag=True, help="Send a quarter of the requests, or store a tenth of the keys.")
@click.option("--interpreted", is_flag=True, help="Measure the node even if it is interpreted.")
@click.option("--only", default="", metavar="TEXT", help="Only the cases with TEXT in their name, such as 'P 16'.")
@click.option("--python", default=sys.executable, help="The Python interpreter whose node is measured.")
@click.option("--output", default="bench-results", show_default=True, help="The folder for the JSON file.")
def bench(
    *,
    memory: bool,
    hit_rates: bool,
    libraries: bool = False,
    features: bool = False,
    growth: bool = False,
    silence: bool = False,
    peaks: bool = False,
    delays: bool = False,
    of_all_data: bool = False,
    durable: bool = False,
    failovers: bool = False,
    receipts: bool = False,
    history: bool = False,
    large: bool = False,
    nodes: str = REAL_SIZES,
    simulated_nodes: str = SIMULATED_SIZES,
    budget_s: int = BUDGET_S,
    clients: bool,
    embedded: bool,
    proxy: bool = False,
    sandbox: bool = False,
    documents: bool = False,
    sync: bool,
    peers: Sequence[str],
    leading: bool,
    rounds: int,
    quick: bool,
    interpreted: bool,
    only: str,
    python: str,
    output: str,
) -> None:
    """Compare the speed of a node, or its memory, with redis-server or other peers."""
    if embedded and only:
        raise click.UsageError("--embedded takes no --only. To choose a feature, use --features --only")
    console = Terminal()
    options = Options(rounds, quick, only, python, leading)
    try:
        builds: dict[str, str] = {}
        if embedded:
            figures = _bench_features(attrs.evolve(options, only=EMBEDDED), [], console)
        elif large:
            sizes = LargeOptions(nodes, simulated_nodes, budget_s, python, quick, interpreted, peers)
            figures = bench_large(sizes, console)
        elif clients:
            figures = bench_clients(rounds, only, quick, console, peers)
        else:
            programs = _programs(python, () if silence or peaks or history else peers, interpreted)
            builds = {program.name: program.build for program in programs}
            wanted = {
                _bench_libraries: libraries,
                _bench_features: features,
                _bench_growth: growth,
                _bench_silence: silence,
                _bench_peaks: peaks,
                _bench_delays: delays,
                _bench_all_data: of_all_data,
                _bench_replication: sync,
                _bench_durable: durable,
                _bench_failovers: failovers,
                _bench_receipts: receipts,
                _bench_history: history,
                _bench_hit_rates: hit_rates,
                _bench_memory: memory,
                _bench_proxy: proxy,
                _bench_sandbox: sandbox,
                _bench_documents: documents,
            }
            measurement = next((each for each, is_wanted in wanted.items() if is_wanted), _bench_speed)
            figures = measurement(options, programs, console)
    except BenchError as error:
        raise click.ClickException(str(error)) from error
    console.print(f"written to {_write(Path(output), figures, builds)}")


def _programs(python: str, peers: Sequence[str], interpreted: bool) -> list[_Program]:
    """Return the node and then its peers. Raises BenchError if one does not run, or if the node is interpreted."""
    commands = {peer: redis_server_command(peer) for peer in peers}
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder:
        with running(_NODE, node_command(python), Path(folder)) as node:
            if not interpreted:
                require_compiled(node)
            info = node.info("server")
            build = "tuned" if info.get("trivet_tuned") == "yes" else info.get("trivet_build", "unknown")
            programs = [_Program(_NODE, build, node_command(python))]
        for peer, command in commands.items():
            with running(Path(peer).name, command, Path(folder)) as server:
                info = server.info("server")
                has_field_expiry = server.call("COMMAND", "INFO", "HSETEX") != [None]
            name = server.name
            while any(program.name == name for program in programs):
                name += f"-{len(programs)}"
            version = info.get("valkey_version") or info.get("redis_version", "unknown")
            programs.append(_Program(name, version, command, has_field_expiry))
    return programs


def _bench_speed(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    scale = _QUICK_SCALE if options.quick else 1.0
    leading = [case for case in leading_cases(scale) if options.only in case.name]
    held_out = [case for case in held_out_cases(scale) if options.only in case.name]
    others = [case for case in standard_cases(scale) if options.only in case.name and not options.leading]
    _require(held_out + leading + others, options.only)
    # A leading case finds only its own data in the servers.
    parts = {
        "held-out": _groups(held_out, lambda case: (case.setup, case.data)),
        "leading": _groups(leading, lambda case: (case.setup, case.data)),
        "other": _groups(others, lambda case: case.setup),
    }
    figures: dict[str, Any] = {"geometric_mean": {}, "summary": [], "samples": []}
    for part, groups in parts.items():
        samples = [sample for group in groups for sample in _run_group(group, programs, options.rounds, console)]
        if samples:
            summaries = summarize(samples, *[program.name for program in programs])
            console.print(speed_table(summaries, f"{part} cases: {_title(programs)}, {options.rounds} rounds"))
            _print_held_keys(leading, samples, console)
            figures["geometric_mean"][part] = mean_ratio(summaries)
            figures["summary"] += [attrs.asdict(summary) for summary in summaries]
            figures["samples"] += [attrs.asdict(sample) for sample in samples]
    if options.leading and not options.only:
        figures |= _bench_memory(options, programs, console)
    return figures


def _bench_replication(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    scale = _QUICK_SCALE if options.quick else 1.0
    cases = [case for case in (*replication_cases(scale), *default_cases(scale)) if options.only in case.name]
    _require(cases, options.only)
    peers = {program.name: program.command for program in programs[1:]}
    with console.status("synchronous replication"):
        samples = measure_replication(cases, options.python, peers, options.rounds)
    summaries = summarize(samples, SYNC, ASYNC, *peers)
    console.print(speed_table(summaries, f"synchronous replication: {_title(programs)}, {options.rounds} rounds"))
    return {"summary": [attrs.asdict(row) for row in summaries], "samples": [attrs.asdict(each) for each in samples]}


def _bench_durable(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    cases = [case for case in durable_cases(_QUICK_SCALE if options.quick else 1.0) if options.only in case.name]
    _require(cases, options.only)
    peers = {program.name: program.command for program in programs[1:]}
    with console.status("durable writes"):
        samples = measure_durable(cases, options.python, peers, options.rounds)
    summaries = summarize(samples, SYNC, *peers)
    console.print(speed_table(summaries, f"durable writes: {_title(programs)}, {options.rounds} rounds"))
    return {"durable": [attrs.asdict(row) for row in summaries]}


def _bench_failovers(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    peers = {program.name: program.command[0] for program in programs[1:]}
    return bench_failovers(peers, 1 if options.quick else options.rounds, options.only, console)


def _bench_receipts(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    return bench_receipts(options.python, options.rounds, _QUICK_SCALE if options.quick else 1.0, options.only, console)


def _bench_history(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    cases = [case for case in history_cases(_QUICK_SCALE if options.quick else 1.0) if options.only in case.name]
    _require(cases, options.only)
    node = programs[0]
    nodes = [
        attrs.evolve(node, name=name, command=[*node.command, "--aof-history-seconds", seconds])
        for name, seconds in (("history", "3600"), ("no history", "0"))
    ]
    samples = _run_group(cases, nodes, options.rounds, console)
    summaries = summarize(samples, *[each.name for each in nodes])
    console.print(speed_table(summaries, f"{node.build} node with and without history, {options.rounds} rounds"))
    return {"summary": [attrs.asdict(row) for row in summaries], "samples": [attrs.asdict(each) for each in samples]}


def _bench_libraries(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    commands = {program.name: program.command for program in programs}
    console.print(f"{_title(programs)}, {options.rounds} rounds")
    return bench_libraries(commands, options.rounds, _QUICK_SCALE if options.quick else 1.0, options.only, console)


def _bench_features(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    peers = {program.name: program.command for program in programs[1:]}
    with console.status("features"):
        rows = list(measure_features(options.python, peers, options.rounds, options.only))
    _require([row.case for row in rows], options.only)
    headings, *cells = feature_cells(rows)
    console.print(figures_table(headings, cells, names=len(headings)))
    return {"features": [attrs.asdict(row) for row in rows]}


def _bench_growth(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    parts, choice = all_parts(options.only), chosen_operations(options.only)
    _require([*(part.name for part in parts), *choice], options.only)
    commands = {program.name: program.command for program in programs}
    rows = []
    with _progress(console) as progress:
        bar = progress.add_task("", total=sum(len(part.cases) for part in parts) + sum(map(len, choice.values())))
        for row in chain(measure_parts(parts, commands), measure_whole_growth(choice, programs[0].command)):
            progress.update(bar, description=row.scene, advance=1)
            rows.append(row)
    console.print(growth_table(rows, _title(programs)))
    verdicts = ("growth", "ratio", "grows_too_fast", "is_listed")
    return {"growth": [attrs.asdict(row) | {name: getattr(row, name) for name in verdicts} for row in rows]}


def _bench_silence(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    return bench_silence(programs[0].command, QUICK_MEMBERS if options.quick else MEMBERS, options.only, console)


def _bench_peaks(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    return bench_peaks(programs[0].command, QUICK if options.quick else FULL, options.only, console)


def _bench_proxy(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    if options.only == proxy_crowd.NAME:
        return proxy_crowd.bench_crowd(options.python, options.rounds, proxy_crowd.BLOCKED, console)
    return bench_proxy(options.python, options.rounds, _QUICK_SCALE if options.quick else 1.0, options.only, console)


def _bench_sandbox(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    return bench_sandbox({program.name: program.command for program in programs}, options.rounds, options.only, console)


def _bench_documents(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    commands = [program.command for program in programs]
    return bench_documents(commands, QUICK_SIZES if options.quick else SIZES, options.rounds, options.only, console)


def _bench_delays(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    count = QUICK_COUNT if options.quick else COUNT
    works = [work for work in WORKS if options.only in work.name]
    _require(works, options.only)
    commands = {program.name: program.command for program in programs}
    with _progress(console) as progress:
        tracked = progress.track(works, description="delays")
        delays = [delay for work in tracked for delay in measure_delays(work, count, commands, options.rounds)]
    console.print(delay_table(delays, f"{_title(programs)}, {count} keys or arguments"))
    return {"delays": [attrs.asdict(delay) for delay in delays]}


def _bench_all_data(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    commands = {program.name: program.command for program in programs}
    keys = all_data.QUICK_KEYS if options.quick else all_data.KEYS
    return all_data.bench_all_data(commands, keys, options.rounds, console)


def _groups(cases: Sequence[Case], key: Callable[[Case], object]) -> list[list[Case]]:
    return [list(group) for _, group in groupby(cases, key)]


def _run_group(cases: Sequence[Case], programs: list[_Program], rounds: int, console: Console) -> list[Measurement]:
    """Measure cases of one setup on new servers."""
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder, ExitStack() as stack:
        servers = [
            stack.enter_context(running(program.name, program.command, Path(folder), cases[0].setup))
            for program in programs
        ]
        return _run_rounds(cases, servers, rounds, console)


def _print_held_keys(cases: Sequence[Case], samples: Sequence[Measurement], console: Console) -> None:
    for case in cases:
        held = {sample.server: sample.keys for sample in samples if sample.case == case.name}
        if held and case.setup == FULL_CACHE:
            console.print(f"keys after {case.label}: " + ", ".join(f"{name} {keys:,}" for name, keys in held.items()))


def _bench_memory(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    if options.only == overwrites.NAME:
        return overwrites.bench_overwrites({program.name: program.command for program in programs}, console)
    count = QUICK_COUNT if options.quick else COUNT
    newer = [program for program in programs if program.has_field_expiry]
    offered = (*KINDS, EXPIRING_FIELD) if len(newer) > 1 else KINDS
    kinds = [kind for kind in ((CACHED_STRING,) if options.leading else offered) if options.only in kind.name]
    _require(kinds, options.only)
    growths = []
    with _progress(console) as progress:
        bar = progress.add_task("", total=len(kinds))
        for kind in kinds:
            progress.update(bar, description=kind.name)
            able = newer if kind is EXPIRING_FIELD else programs
            growths.append(measure_growth(kind, count, *[program.command for program in able]))
            progress.advance(bar)
    console.print(memory_table(growths, f"{_title(programs)}, {count} of each"))
    return {"memory": [attrs.asdict(growth) for growth in growths]}


def _bench_hit_rates(options: Options, programs: list[_Program], console: Console) -> dict[str, Any]:
    count = QUICK_REQUESTS if options.quick else REQUESTS
    policies = [policy for policy in POLICIES if options.only in policy]
    _require(policies, options.only)
    node, *peers = programs
    figures = []
    for peer in peers:
        with _progress(console) as progress:
            rates = [
                measure_hit_rates(policy, count, node.command, peer.command)
                for policy in progress.track(policies, description="hit rates")
            ]
        console.print(hit_rate_table(rates, _title([node, peer])))
        figures += [{**attrs.asdict(rate), "peer": peer.name} for rate in rates]
    return {"hit_rates": figures}


def _require(found: Sequence[Case | Kind | Work | str], only: str) -> None:
    if not found:
        raise click.BadParameter(f"no case has {only!r} in its name", param_hint="--only")


def _title(programs: list[_Program]) -> str:
    node, *peers = programs
    return f"{node.name} ({node.build}) against " + ", ".join(f"{peer.name} {peer.build}" for peer in peers)


def _progress(console: Console) -> Progress:
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn())
    return Progress(*columns, console=console, transient=True, disable=not console.is_terminal)


def _run_rounds(cases: Sequence[Case], servers: list[Server], rounds: int, console: Console) -> list[Measurement]:
    samples = []
    with _progress(console) as progress:
        bar = progress.add_task("", total=rounds * len(cases) * len(servers))
        for server in servers:
            prepare(cases, server)
        for round_number in range(rounds):
            for case in cases:
                # A place in the order may be an advantage, so each round begins with another server.
                first = round_number % len(servers)
                for server in servers[first:] + servers[:first]:
                    progress.update(bar, description=f"{case.name} {server.name}")
                    samples.append(measure(case, server, round_number))
                    progress.advance(bar)
    return samples


def _write(folder: Path, figures: dict[str, Any], builds: dict[str, str]) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    now = datetime.datetime.now(datetime.UTC)
    path = folder / f"{now:%Y%m%d-%H%M%S}.json"
    document = {
        "when": now.isoformat(timespec="seconds"),
        "machine": {"system": platform.platform(), "cpus": os.cpu_count(), "python": platform.python_version()},
        "builds": builds,
        **figures,
    }
    path.write_text(json.dumps(document, indent=2) + "\n")
    return path
