"""Subcommands of SENTINEL for operators and tests: DEBUG, TIMELINE, PENDING-SCRIPTS and others."""

from typing import Final

from trivet_sentinel.commands.state import NO_SUCH_GROUP, Client, Command, Server, text
from trivet_sentinel.config.options import BadOption, positive_number
from trivet_sentinel.machine.state import ScriptJob, SimulatedFailure
from trivet_sentinel.machine.timeline import FailoverRecord
from trivet_sentinel.machine.timing import FIELDS
from trivet_wire.units import US_PER_MS

_FAILURES: Final = {
    "crash-after-election": SimulatedFailure.CRASH_AFTER_ELECTION,
    "crash-after-promotion": SimulatedFailure.CRASH_AFTER_PROMOTION,
}


def _debug(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Reply the periods and limits, or change some of them. Those before a wrong one stay changed."""
    timing = server.sentinel.timing
    if len(arguments) == 2:
        client.reply.map(len(FIELDS))
        for name, field in FIELDS.items():
            client.reply.bulk_text(name.upper())
            client.reply.bulk_text(str(getattr(timing, field)))
        return
    words = [text(argument) for argument in arguments[2:]]
    for position in range(0, len(words), 2):
        option = words[position]
        if option.lower() not in FIELDS or position + 1 == len(words):
            client.reply.error(f"ERR Unknown option or number of arguments for SENTINEL DEBUG '{option}'".encode())
            return
        try:
            setattr(timing, FIELDS[option.lower()], positive_number(words[position + 1]))
        except BadOption:
            client.reply.error(f"ERR Invalid argument '{words[position + 1]}' for SENTINEL DEBUG '{option}'".encode())
            return
    # The next requests may be due sooner than planned.
    server.sentinel.wake_at(server.sentinel.now_ms)
    client.reply.ok()


def _simulate_failure(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Choose the moments at which the process ends. Without an argument, there are none."""
    sentinel = server.sentinel
    sentinel.simulated_failures = SimulatedFailure.NONE
    for argument in arguments[2:]:
        word = text(argument).lower()
        if word == "help":
            client.reply.bulk_array([name.encode() for name in _FAILURES])
            return
        if word not in _FAILURES:
            client.reply.error(b"ERR Unknown failure simulation specified")
            return
        sentinel.simulated_failures |= _FAILURES[word]
        sentinel.log(f"Failure simulation: this sentinel will {word.replace('-', ' ')}")
    client.reply.ok()


def _pending_scripts(server: Server, client: Client, _arguments: list[bytes]) -> None:
    client.reply.array(len(server.sentinel.scripts))
    for job in server.sentinel.scripts:
        _reply_script(client, job, server.sentinel.now_ms)


def _reply_script(client: Client, job: ScriptJob, now_ms: int) -> None:
    client.reply.map(5)
    client.reply.bulk(b"argv")
    client.reply.bulk_array([argument.encode() for argument in job.arguments])
    is_running = job.started_ms is not None
    fields = {
        "flags": "running" if is_running else "scheduled",
        "pid": job.process_id,
        **({"run-time": now_ms - (job.started_ms or 0)} if is_running else {"run-delay": max(0, job.due_ms - now_ms)}),
        "retry-num": job.attempts,
    }
    for name, value in fields.items():
        client.reply.bulk_text(name)
        client.reply.bulk_text(str(value))


def _info_cache(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Reply the latest INFO of all nodes of the named groups, with its age in milliseconds."""
    names = {text(argument) for argument in arguments[2:]}
    chosen = [group for group in server.sentinel.groups.values() if group.name in names]
    client.reply.array(2 * len(chosen))
    for group in chosen:
        client.reply.bulk_text(group.name)
        client.reply.array(len(group.nodes()))
        for node in group.nodes():
            client.reply.array(2)
            client.reply.integer(0 if node.info_received_ms is None else server.sentinel.now_ms - node.info_received_ms)
            if node.info_text:
                client.reply.bulk_text(node.info_text)
            else:
                client.reply.null()


def _timeline(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Reply the last failovers of a group as this sentinel has seen them, the latest first. Times are Unix ms."""
    group = server.sentinel.groups.get(text(arguments[2]))
    if group is None:
        client.reply.error(NO_SUCH_GROUP)
        return
    offset_ms = server.host.unix_us() // US_PER_MS - server.sentinel.now_ms
    client.reply.array(len(group.timeline.failovers))
    for record in group.timeline.failovers:
        _reply_failover(client, record, offset_ms)


def _reply_failover(client: Client, record: FailoverRecord, offset_ms: int) -> None:
    """Append one failover. The form is that of CLUSTER TIMELINE."""
    reply = client.reply
    reply.map(5)
    reply.bulk(b"primary")
    reply.bulk_text(record.primary)
    reply.bulk(b"successor")
    if record.successor:
        reply.bulk_text(record.successor)
    else:
        reply.null()
    reply.bulk(b"start-time")
    reply.integer(record.started_ms + offset_ms)
    reply.bulk(b"duration")
    reply.integer(record.duration_ms)
    reply.bulk(b"steps")
    reply.array(len(record.steps))
    for step in record.steps:
        reply.fields([("time", step.time_ms + offset_ms), ("event", step.name), ("detail", step.text)])


_ADMIN: Final = "admin"
SUBCOMMANDS: Final = (
    Command(
        "sentinel|debug",
        -2,
        _debug,
        "Show or change the periods and limits in milliseconds, until the next start",
        _ADMIN,
        usage="[<param> <value> ...]",
    ),
    Command(
        "sentinel|info-cache",
        -3,
        _info_cache,
        "Return the last INFO of a primary and its replicas",
        _ADMIN,
        usage="<master-name> [<master-name> ...]",
    ),
    Command("sentinel|pending-scripts", 2, _pending_scripts, "Show the scripts that run or wait", _ADMIN),
    Command(
        "sentinel|simulate-failure",
        -3,
        _simulate_failure,
        "End this process at a moment of its next failover",
        _ADMIN,
        usage="[CRASH-AFTER-ELECTION] [CRASH-AFTER-PROMOTION] [HELP]",
    ),
    Command(
        "sentinel|timeline",
        3,
        _timeline,
        "Show the last failovers of a primary step by step",
        _ADMIN,
        usage="<master-name>",
        is_own=True,
    ),
)
