"""The table of all faults, and the check of their arguments.

A new fault of the kit needs a row here, which gives it a route, a subcommand of `trivet fault` and a row in
docs/faults.md. This module imports no servers, so that `trivet fault` starts fast.

A fault has one name, in which hyphens and underscores are the same. Tools that were released with another spelling
still print that, and find it by spelled_as().
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any, Final, Literal

import attrs
import msgspec

from trivet_deploy.faults.refusals import ERRORS
from trivet_deploy.faults.rules import ENDPOINT_FAILURES

URL_VARIABLE: Final = "TRIVET_FAULTS_URL"
TOKEN_VARIABLE: Final = "TRIVET_FAULTS_TOKEN"
_DAY_S: Final = 86_400
_CENTURY_S: Final = 36_525 * _DAY_S


class RequestError(Exception):
    """A request is refused, and has changed nothing. `status` is that of HTTP."""

    def __init__(self, message: str, status: int = 400) -> None:
        super().__init__(message)
        self.status = status


@attrs.frozen
class Parameter:
    """A field of a request's JSON, and the option `flag` of `trivet fault`. Numbers must be within `bounds`."""

    name: str
    flag: str
    kind: Literal["text", "server", "integer", "number", "boolean"]
    meaning: str
    is_list: bool = False
    is_required: bool = False
    bounds: tuple[int, int] = (0, 10**9)
    choices: Sequence[str] = ()

    def checked(self, value: object) -> Any:
        """Raises RequestError. A single value stands for a list of one."""
        bounds = msgspec.Meta(ge=self.bounds[0], le=self.bounds[1])
        types: dict[str, Any] = {
            "text": str,
            "server": int | str,
            "integer": Annotated[int, bounds],
            "number": Annotated[float, bounds],
            "boolean": bool,
        }
        values = value if self.is_list and isinstance(value, list) else [value]
        if not values:
            raise RequestError(f"{self.name} is an empty list")
        try:
            checked = [msgspec.convert(each, types[self.kind]) for each in values]
        except msgspec.ValidationError as error:
            raise RequestError(f"{self.name}: {error}") from None
        if self.choices and value not in self.choices:
            raise RequestError(f"{self.name} is one of {', '.join(self.choices)}, not {value!r}")
        return checked if self.is_list else checked[0]


@attrs.frozen
class Fault:
    """A row of the table.

    kit            the methods of the Python kit that it stands for; none if only chaos() causes it
    default_nodes  which nodes it strikes if the request chooses none; None if it takes no choice
    lasts          False for a single change, which cannot be healed
    aliases        its other released names
    drill          the scenario of `trivet drill` that its name runs, unless that is its name or an alias
    """

    name: str
    summary: str
    kit: Sequence[str] = ()
    default_nodes: Literal["primary", "all"] | None = None
    own_parameters: Sequence[Parameter] = ()
    lasts: bool = True
    details: str = ""
    aliases: Sequence[str] = ()
    drill: str | None = None

    @property
    def parameters(self) -> list[Parameter]:
        return [*self.own_parameters, *(CHOICES if self.default_nodes else ()), *([DURATION] if self.lasts else ())]


CHOICES: Final = (
    Parameter("primary_of", "--primary-of", "text", "Strike the primary that serves this key."),
    Parameter("replicas_of", "--replicas-of", "text", "Strike the replicas of the primary that serves this key."),
    Parameter("nodes", "--node", "server", "Strike these nodes or sentinels, by name or port.", is_list=True),
)
DURATION: Final = Parameter(
    "duration_s", "--for", "number", "Heal the fault after this many seconds.", bounds=(0, _DAY_S)
)
TIMEOUT: Final = Parameter(
    "timeout_s", "--timeout", "number", "Give up after this many seconds, by default 30.", bounds=(0, _DAY_S)
)
KEY: Final = Parameter("key", "--key", "text", "A key that chooses the shard of a cluster.")
_DELAY: Final = Parameter("delay_ms", "--delay-ms", "integer", "The delay in milliseconds.", is_required=True)
_OF_LINKS: Final = (
    Parameter("from_nodes", "--from-node", "server", "The other side, by default all other servers.", is_list=True),
    Parameter("one_way", "--one-way", "boolean", "Affect only what the chosen nodes send."),
)
_OF_SLOTS: Final = (
    Parameter("key", "--key", "text", "A key in the slot.", is_required=True),
    Parameter("to", "--to", "server", "The primary that gets the slot, by default any other."),
)
_SECONDS: Final = Parameter(
    "seconds", "--seconds", "number", "How many seconds ahead.", is_required=True, bounds=(0, _CENTURY_S)
)

ROWS: Final = (
    Fault(
        "kill",
        "End nodes at once, as in a crash.",
        ("killed", "primary_killed", "kill"),
        "primary",
        details="Healing starts them again with their data.",
        drill="kill-primary",
    ),
    Fault(
        "pause",
        "Let nodes hang while their connections stay open.",
        ("paused", "primary_paused", "pause", "resume"),
        "primary",
        drill="pause-primary",
    ),
    Fault(
        "partition",
        "Cut nodes off from other servers.",
        ("partitioned", "partition", "heal"),
        "primary",
        _OF_LINKS,
        details="Clients still reach all nodes.",
        drill="partition-primary",
    ),
    Fault(
        "slow-down",
        "Delay the traffic between servers.",
        ("slow_down", "set_delays"),
        "primary",
        (_DELAY, *_OF_LINKS),
        aliases=["slow-link"],
    ),
    Fault(
        "replicas-lagging",
        "Let writes reach the replicas late.",
        ("replicas_lagging",),
        "all",
        (attrs.evolve(_DELAY, is_required=False),),
        details="Without a delay, the writes arrive when the fault is healed.",
        aliases=["lag"],
    ),
    Fault(
        "reply-lost",
        "Run a command, and close the connection in place of its reply.",
        ("reply_lost",),
        "all",
        (
            Parameter("command", "--command", "text", "The command, such as INCR or XGROUP CREATE.", is_required=True),
            Parameter("times", "--times", "integer", "How many replies are lost, by default 1.", bounds=(1, 10**9)),
        ),
        details="Healing reports an error if no reply was lost, because the test has then proved nothing.",
        aliases=["lost-reply", "lost-replies"],
    ),
    Fault(
        "clients-slow",
        "Delay each request of clients, and each reply.",
        ("clients_slow",),
        "all",
        (_DELAY,),
        details="A late request can run after the client has given up.",
        aliases=["delay"],
    ),
    Fault(
        "clients-silenced",
        "Hold back all traffic of clients, whose connections stay open.",
        ("clients_silenced",),
        "all",
        details="A request that has timed out can still run when the fault is healed.",
    ),
    Fault("clients-cut", "Reset the connections of clients, and each new one.", ("clients_cut",), "all"),
    Fault(
        "endpoint-failing",
        "Let the endpoint reset or refuse connections, go silent, or lead to a replica.",
        ("endpoint_failing",),
        own_parameters=(Parameter("how", "--how", "text", "The way.", is_required=True, choices=ENDPOINT_FAILURES),),
        details="After `read-only`, open connections stay on the replica until all faults are healed at once.",
    ),
    Fault(
        "refusing",
        "Answer clients with an error, such as LOADING or OOM.",
        ("refusing",),
        "all",
        (Parameter("error", "--error", "text", "The error.", is_required=True, choices=ERRORS),),
        details="The nodes refuse the commands that a node in this state refuses. No failover starts.",
    ),
    Fault(
        "disk-full",
        "Let writes to files fail, so that nodes soon answer MISCONF.",
        ("disk_full", "fill_disk", "free_disk"),
        "all",
        details="It needs Linux.",
    ),
    Fault(
        "set-clock",
        "Let the clocks of some servers differ from the others.",
        ("set_clock",),
        "primary",
        (attrs.evolve(_SECONDS, kind="integer", bounds=(-(10**9), 10**9)),),
        details="A negative number sets them back. They follow within a second. "
        "HTTP needs `trivet run --faults-clocks`.",
        aliases=["clock-jump"],
    ),
    Fault(
        "slot-half-moved",
        "Stop in the middle of a slot's move, so that clients get ASK.",
        ("slot_half_moved",),
        own_parameters=_OF_SLOTS,
        details="Only the given key has reached the other shard. Healing finishes the move.",
    ),
    Fault(
        "chaos",
        "Aim random faults at the commands of clients.",
        ("chaos",),
        own_parameters=(
            Parameter("kinds", "--kind", "text", "Only these kinds, such as reply-lost or kill.", is_list=True),
            Parameter("rate", "--rate", "number", "The share of commands with a fault, by default 0.1.", bounds=(0, 1)),
            Parameter("seed", "--seed", "integer", "The seed of the faults, by default a random one."),
            Parameter("only", "--only", "integer", "Keep only the faults of these numbered commands.", is_list=True),
        ),
        details="No other fault can be active meanwhile. After healing, `result` has the `seed`, the numbers of the "
        "commands with `faults`, and the `story` of what has happened.",
    ),
    Fault(
        "failover",
        "Let a replica take over, as before maintenance.",
        ("failover",),
        own_parameters=(KEY,),
        lasts=False,
        details="`result` names the new `primary`.",
        aliases=["planned-failover"],
    ),
    Fault("restart", "Stop nodes cleanly and start them again, one by one.", ("restart",), "primary", lasts=False),
    Fault("restart-proxy", "Stop the proxy and start it again.", ("restart_proxy",), lasts=False),
    Fault(
        "move-slot",
        "Move a slot with its keys to another shard.",
        ("move_slot",),
        own_parameters=_OF_SLOTS,
        lasts=False,
        details="`result` names the slot's new `primary`.",
        aliases=["slot-move"],
    ),
    Fault(
        "add-primary",
        "Add a shard without slots to a cluster.",
        ("add_primary",),
        lasts=False,
        details="`result` names the new `primary`. The new nodes take free ports, which a container has not published.",
    ),
    Fault(
        "advance-time",
        "Move the clocks of all nodes forward, so that keys expire.",
        ("advance_time",),
        own_parameters=(_SECONDS,),
        lasts=False,
        details="It needs Trivet's servers. No connection times out, and no failover starts.",
    ),
    Fault("request-lost", "Close the connection before a request arrives.", aliases=["lost-request"]),
    Fault("worker-crash", "Crash a worker of the application, and start it again within ten seconds."),
    Fault("worker-pause", "Let a worker hang for up to about two minutes, usually until a key that it uses expires."),
    Fault("worker-clock", "Give a worker a time of day that is wrong by up to an hour."),
    Fault("eviction", "Delete a key of a command, if `maxmemory-policy` is unset or permits that."),
    Fault("expiry", "Move the time past the expiry of a command's key."),
)
# The faults that HTTP and `trivet fault` can begin one by one.
FAULTS: Final = {fault.name: fault for fault in ROWS if fault.kit}
_BY_NAME: Final = {name: fault for fault in ROWS for name in (fault.name, *fault.aliases)}


def spelled_as(name: str, offered: Iterable[str]) -> str:
    """Return the one of a tool's `offered` names that means the same fault as `name`, or else `name`."""
    fault = _BY_NAME.get(hyphenated := name.replace("_", "-"))
    spellings = (hyphenated,) if fault is None else (fault.name, *fault.aliases, fault.drill)
    return next((each for each in offered if each.replace("_", "-") in spellings), name)


def checked_arguments(parameters: Sequence[Parameter], given: Mapping[str, object]) -> dict[str, Any]:
    """Return the arguments of a request. Raises RequestError.

    A null is an error, too: a test whose variable for a node is unset must not strike all nodes.
    """
    known = {parameter.name: parameter for parameter in parameters}
    if unknown := given.keys() - known.keys():
        raise RequestError(f"there is no argument {min(unknown)!r}. The arguments are: {', '.join(known) or 'none'}")
    if missing := [each.name for each in parameters if each.is_required and each.name not in given]:
        raise RequestError(f"the argument {missing[0]} is missing")
    if len(choices := [each.name for each in CHOICES if each.name in given]) > 1:
        raise RequestError(f"choose the nodes in one way, not with {' and '.join(choices)}")
    return {name: known[name].checked(value) for name, value in given.items()}
