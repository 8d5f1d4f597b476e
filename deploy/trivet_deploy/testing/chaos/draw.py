"""Which fault a seed has for each command.

The commands of a run have numbers from 1; a command that the client repeats keeps its number. A fault depends only on
the seed, that number, and whether a worker has sent the command. So a run without one of its faults still has the
others, at the same commands.
"""

from collections.abc import Iterable, Mapping
from enum import Enum, StrEnum, auto
from random import Random
from typing import Final

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.table import spelled_as
from trivet_deploy.model.settings import Shape


class Kind(StrEnum):
    LOST_REPLY = auto()
    LOST_REQUEST = auto()
    DELAY = auto()
    KILL = auto()
    PAUSE = auto()
    PARTITION = auto()
    LAG = auto()
    FAILOVER = auto()
    SLOT_MOVE = auto()
    WORKER_CRASH = auto()
    WORKER_PAUSE = auto()
    WORKER_CLOCK = auto()
    EVICTION = auto()
    EXPIRY = auto()


class Moment(Enum):
    # The request has left the client, and has not arrived.
    SENT = auto()
    # The command has run, and the reply has not arrived.
    RAN = auto()
    # The command has run, and the replicas do not have it.
    UNREPLICATED = auto()
    # The client has the reply.
    ANSWERED = auto()


OF_CONNECTIONS: Final = frozenset([Kind.LOST_REPLY, Kind.LOST_REQUEST, Kind.DELAY])
# Only the commands of workers get these.
OF_WORKERS: Final = frozenset([Kind.WORKER_CRASH, Kind.WORKER_PAUSE, Kind.WORKER_CLOCK])
# A block has these only if it names them.
OF_DATA: Final = frozenset([Kind.EVICTION, Kind.EXPIRY])

# For each kind its weight and its moments.
_KINDS: Final = {
    Kind.LOST_REPLY: (3, [Moment.RAN]),
    Kind.LOST_REQUEST: (1, [Moment.SENT]),
    Kind.DELAY: (2, [Moment.SENT, Moment.RAN]),
    Kind.KILL: (5, [Moment.SENT, Moment.RAN, Moment.UNREPLICATED, Moment.UNREPLICATED, Moment.ANSWERED]),
    Kind.PAUSE: (2, [Moment.SENT, Moment.RAN, Moment.ANSWERED]),
    Kind.PARTITION: (2, [Moment.SENT, Moment.RAN, Moment.ANSWERED]),
    Kind.LAG: (1, [Moment.SENT]),
    Kind.FAILOVER: (1, [Moment.SENT, Moment.ANSWERED]),
    Kind.SLOT_MOVE: (1, [Moment.SENT, Moment.ANSWERED]),
    Kind.WORKER_CRASH: (5, [Moment.SENT, Moment.RAN, Moment.ANSWERED]),
    Kind.WORKER_PAUSE: (3, [Moment.SENT, Moment.RAN, Moment.ANSWERED]),
    Kind.WORKER_CLOCK: (2, [Moment.RAN]),
    Kind.EVICTION: (3, [Moment.SENT, Moment.SENT, Moment.RAN]),
    Kind.EXPIRY: (3, [Moment.SENT, Moment.SENT, Moment.RAN]),
}


@attrs.frozen
class Draw:
    """The fault of the command with this number. `random` is for its further choices, such as its length."""

    command: int
    kind: Kind
    moment: Moment
    random: Random


def draw(seed: int, command: int, kinds: list[Kind], rate: float) -> Draw | None:
    random = Random(f"{seed} chaos {command}")
    if random.random() >= rate or not kinds:
        return None
    (kind,) = random.choices(kinds, [_KINDS[kind][0] for kind in kinds])
    return Draw(command, kind, random.choice(_KINDS[kind][1]), random)


@attrs.frozen
class Abilities:
    """What the servers can do with their shape and their settings."""

    # A killed node returns with all its data.
    keeps_data: bool
    # An operator can let a replica take over.
    hands_over: bool
    # A replica takes over from a failed primary.
    replaces_primaries: bool


def abilities_of(shape: Shape, settings: Mapping[bytes, bytes]) -> Abilities:
    """`settings` are those of a node. Without sentinels, a majority of primaries votes."""
    if shape.sentinels:
        is_eligible = settings.get(b"replica-priority") != b"0"
    else:
        is_eligible = shape.primaries >= 3 and settings.get(b"cluster-replica-no-failover") != b"yes"
    return Abilities(
        keeps_data=settings.get(b"appendonly") == b"yes",
        hands_over=shape.replicas > 0 and (is_eligible or shape.is_cluster),
        replaces_primaries=shape.replicas > 0 and is_eligible,
    )


def chosen_kinds(
    named: Iterable[str] | None, shape: Shape, abilities: Abilities, *, is_simulated: bool, is_trivet: bool
) -> list[Kind]:
    """Return the kinds that the user has named, or by default all that these servers survive."""
    obstacles = _obstacles(shape, abilities, is_simulated, is_trivet)
    if named is None:
        survives_kills = abilities.keeps_data or abilities.replaces_primaries
        left_out = {*obstacles, *OF_DATA, *([] if survives_kills else [Kind.KILL])}
        return [kind for kind in Kind if kind not in left_out]
    names = [named] if isinstance(named, str) or not isinstance(named, Iterable) else list(named)
    names = [spelled_as(name, Kind) if isinstance(name, str) else name for name in names]
    for name in names:
        if name not in list(Kind):
            raise LocalServerError(f"a kind of fault is one of {', '.join(Kind)}, not {name!r}")
        if name in obstacles:
            raise LocalServerError(f"the fault {name} needs {obstacles[Kind(name)]}")
    if not names:
        raise LocalServerError("the list of kinds is empty; for a block without faults, give rate=0")
    return [kind for kind in Kind if kind in names]


def _obstacles(shape: Shape, abilities: Abilities, is_simulated: bool, is_trivet: bool) -> Mapping[Kind, str]:
    """Return what is missing for each kind that these servers cannot have."""
    needs = {
        Kind.PARTITION: (shape.node_count + shape.sentinels > 1, "several servers"),
        Kind.LAG: (shape.replicas > 0, "replicas"),
        Kind.FAILOVER: (abilities.hands_over, "replicas that may be promoted"),
        Kind.SLOT_MOVE: (shape.is_cluster and shape.primaries > 1, "a cluster with at least two primaries"),
        Kind.EXPIRY: (is_trivet, "Trivet's servers, because others cannot move their clocks"),
        **dict.fromkeys(OF_WORKERS, (is_simulated, "workers, which need server='simulated'")),
    }
    return {kind: text for kind, (is_met, text) in needs.items() if not is_met}
