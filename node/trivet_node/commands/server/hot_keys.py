"""HOTKEYS: find the keys that cause the most CPU time, traffic or commands. (Redis 8.6: hotkeys.c.)

There is at most one sampling. Its result remains available until the next one. Without a sampling there is no cost.
"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.cluster.slots import ALL_SLOTS, range_of_slots, slot_ranges
from trivet_node.command import ADMIN, LOADING, NOSCRIPT, STALE, Command, CommandError, container
from trivet_node.commands.arguments import integer_in, option, parse_slot
from trivet_node.commands.documentation import help_
from trivet_node.metrics.hot_keys import CPU, NET, OPS, HotKeys
from trivet_node.server.monitoring.metrics import current_hot_keys
from trivet_node.server.state import Server
from trivet_wire import errors
from trivet_wire.replies import ReplyBuffer
from trivet_wire.slots import SLOT_COUNT
from trivet_wire.units import MS_PER_S, US_PER_MS

_METRICS: Final[dict[bytes, int]] = {b"CPU": CPU, b"NET": NET, b"OPS": OPS}
_METRICS_ARGUMENT: Final = 2
_DEFAULT_COUNT: Final = 10
_COUNT_MAX: Final = 64
_DURATION_MAX_S: Final = 1_000_000
_RATIO_MAX: Final = 2**31 - 1


@final
class StartOptions:
    """The options of HOTKEYS START.

    METRICS count [CPU] [NET] [OPS] [COUNT k] [DURATION seconds] [SAMPLE ratio] [SLOTS count slot [slot ...]]
    """

    def __init__(self, server: Server, arguments: list[bytes]) -> None:
        self.metrics: int = 0
        self.count: int = _DEFAULT_COUNT
        self.duration_s: int = 0
        self.sample_ratio: int = 1
        self.slots: list[int] = []
        position = self._parse_metrics(arguments)
        while position < len(arguments):
            word = option(arguments[position])
            value = arguments[position + 1] if position + 1 < len(arguments) else None
            position += 2
            if value is None:
                raise CommandError(errors.SYNTAX)
            if word == b"COUNT":
                self.count = integer_in(value, 1, _COUNT_MAX, b"ERR COUNT must be between 1 and 64")
            elif word == b"DURATION":
                error = b"ERR DURATION must be between 1 and 1000000"
                self.duration_s = integer_in(value, 1, _DURATION_MAX_S, error)
            elif word == b"SAMPLE":
                self.sample_ratio = integer_in(value, 1, _RATIO_MAX, b"ERR SAMPLE ratio must be positive")
            elif word == b"SLOTS":
                position = self._parse_slots(server, arguments, position)
            else:
                raise CommandError(errors.SYNTAX)

    def _parse_metrics(self, arguments: list[bytes]) -> int:
        """Parse METRICS, which comes first. Return the index after it. Unknown metrics are ignored."""
        if len(arguments) < _METRICS_ARGUMENT + 2 or option(arguments[_METRICS_ARGUMENT]) != b"METRICS":
            raise CommandError(b"ERR METRICS parameter is required")
        first = _METRICS_ARGUMENT + 2
        error = b"ERR METRICS count must be > 0 and <= %d" % len(_METRICS)
        count = integer_in(arguments[first - 1], 1, len(_METRICS), error)
        for argument in arguments[first : first + count]:
            word = option(argument)
            metric = _METRICS.get(word, 0)
            if self.metrics & metric:
                raise CommandError(b"ERR METRICS %s defined more than once!" % word)
            self.metrics |= metric
        if first + count > len(arguments):
            raise CommandError(b"ERR METRICS count does not match number of metric types provided")
        if not self.metrics:
            raise CommandError(b"ERR METRICS no valid metrics passed. Supported: CPU|NET|OPS")
        return first + count

    def _parse_slots(self, server: Server, arguments: list[bytes], position: int) -> int:
        """Parse the slots that begin at `position`. Return the index after them."""
        machine = server.cluster
        if machine is None:
            raise CommandError(b"ERR SLOTS parameter cannot be used in non-cluster mode")
        if self.slots:
            raise CommandError(b"ERR SLOTS parameter already specified")
        error = b"ERR SLOTS count must be between 1 and %d" % SLOT_COUNT
        end = position + integer_in(arguments[position - 1], 1, SLOT_COUNT, error)
        if end > len(arguments):
            raise CommandError(b"ERR not enough slot numbers provided")
        served = machine.state.shard_slots()
        for argument in arguments[position:end]:
            slot = parse_slot(argument)
            if not served >> slot & 1:
                raise CommandError(b"ERR slot %d not handled by this node" % slot)
            self.slots.append(slot)
        self.slots.sort()
        if len(set(self.slots)) < len(self.slots):
            raise CommandError(b"ERR duplicate slot number")
        return end


def start(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HOTKEYS START METRICS count metric ... [option ...]."""
    if current_hot_keys(server) is not None:
        raise CommandError(b"ERR hotkey tracking session already in progress")
    options = StartOptions(server, arguments)
    sampling = HotKeys(
        options.metrics,
        options.count,
        sample_ratio=options.sample_ratio,
        slots=options.slots,
        duration_ms=options.duration_s * MS_PER_S,
        started_ms=int(server.keyspace.now_ms),
    )
    sampling.cpu_before_us = _used_us(server)
    server.monitoring.start_hot_keys(sampling)
    client.reply.ok()


def stop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HOTKEYS STOP."""
    sampling = current_hot_keys(server)
    if sampling is None:
        client.reply.null()
        return
    server.monitoring.stop_hot_keys(int(server.keyspace.now_ms))
    client.reply.ok()


def reset(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HOTKEYS RESET."""
    if current_hot_keys(server) is not None:
        raise CommandError(b"ERR hotkey tracking session in progress, stop tracking first")
    server.monitoring.hot_keys = None
    client.reply.ok()


def get(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HOTKEYS GET."""
    current_hot_keys(server)
    sampling = server.monitoring.hot_keys
    if sampling is None:
        client.reply.null()
        return
    head = [(b"tracking-active", 1 if sampling.is_active else 0), (b"sample-ratio", sampling.sample_ratio)]
    totals = _totals(server, sampling)
    lists = [(name, sampling.hottest(metric)) for name, metric in _LISTS if sampling.metrics & metric]
    reply = client.reply
    reply.array(1)
    reply.map(len(head) + 1 + len(totals) + len(lists))
    _reply_numbers(reply, head)
    _reply_slots(reply, _selected_slots(server, sampling))
    _reply_numbers(reply, totals)
    for name, hottest in lists:
        reply.bulk(name)
        reply.array(2 * len(hottest))
        _reply_numbers(reply, hottest)


def _reply_numbers(reply: ReplyBuffer, numbers: list[tuple[bytes, int]]) -> None:
    for name, number in numbers:
        reply.bulk(name)
        reply.integer(number)


_LISTS: Final = ((b"by-cpu-time-us", CPU), (b"by-net-bytes", NET), (b"by-commands", OPS))


def _totals(server: Server, sampling: HotKeys) -> list[tuple[bytes, int]]:
    """Return the numbers of HOTKEYS GET in their order. Some depend on the options of the sampling."""
    selected = bool(sampling.slots)
    sampled = selected and sampling.sample_ratio > 1
    totals: list[tuple[bytes, int]] = []
    if sampled:
        totals.append((b"sampled-commands-selected-slots-us", int(sampling.sampled.elapsed_us)))
    if selected:
        totals.append((b"all-commands-selected-slots-us", int(sampling.selected.elapsed_us)))
    totals.append((b"all-commands-all-slots-us", int(sampling.all_slots.elapsed_us)))
    if sampled:
        totals.append((b"net-bytes-sampled-commands-selected-slots", int(sampling.sampled.net_bytes)))
    if selected:
        totals.append((b"net-bytes-all-commands-selected-slots", int(sampling.selected.net_bytes)))
    totals.append((b"net-bytes-all-commands-all-slots", int(sampling.all_slots.net_bytes)))
    totals.append((b"collection-start-time-unix-ms", sampling.started_ms))
    totals.append((b"collection-duration-ms", sampling.elapsed_ms(int(server.keyspace.now_ms))))
    if sampling.metrics & CPU:
        user_us, system_us = _used_us(server)
        user_before_us, system_before_us = sampling.cpu_before_us
        totals.append((b"total-cpu-time-user-ms", (user_us - user_before_us) // US_PER_MS))
        totals.append((b"total-cpu-time-sys-ms", (system_us - system_before_us) // US_PER_MS))
    if sampling.metrics & NET:
        totals.append((b"total-net-bytes", int(sampling.sampled.net_bytes)))
    if sampling.metrics & OPS:
        totals.append((b"total-commands", int(sampling.sampled.commands)))
    return totals


def _selected_slots(server: Server, sampling: HotKeys) -> int:
    """Return the slots that the sampling observes: the given ones, or all slots of this shard."""
    if sampling.slots:
        slots = 0
        for slot in sampling.slots:
            slots |= range_of_slots(slot, slot)
        return slots
    return ALL_SLOTS if server.cluster is None else server.cluster.state.shard_slots()


def _reply_slots(reply: ReplyBuffer, slots: int) -> None:
    """Append ranges of slots: two numbers each, or one if the range is a single slot."""
    ranges = slot_ranges(slots)
    reply.bulk(b"selected-slots")
    reply.array(len(ranges))
    for first, last in ranges:
        reply.array(1 if first == last else 2)
        reply.integer(first)
        if first != last:
            reply.integer(last)


def _used_us(server: Server) -> tuple[int, int]:
    """Return the user and system CPU time of this process, in microseconds."""
    totals = server.drivers.process.cpu_info()
    return totals.get("used_cpu_user_us", 0), totals.get("used_cpu_sys_us", 0)


COMMANDS: Final[tuple[Command, ...]] = (
    container(
        "hotkeys",
        Command("hotkeys|start", -2, start, ADMIN | NOSCRIPT),
        Command("hotkeys|stop", 2, stop, ADMIN | NOSCRIPT),
        Command("hotkeys|get", 2, get, ADMIN | NOSCRIPT),
        Command("hotkeys|reset", 2, reset, ADMIN | NOSCRIPT),
        Command("hotkeys|help", 2, help_, LOADING | STALE),
    ),
)
