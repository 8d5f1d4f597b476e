"""Turns the commands for one server into calls for a cluster, and their outcomes into the replies of one server."""

import random
from collections import Counter
from collections.abc import Callable, Generator, Sequence
from itertools import chain
from operator import itemgetter
from typing import Any, Final, NamedTuple, TypeVar
from weakref import WeakValueDictionary

from trivet_client.core.calls import Call, CallMaker, full_name
from trivet_client.dispatcher import Dispatcher
from trivet_client.errors import CrossSlotError
from trivet_client.slots import key_slot
from trivet_client.topology import Topology
from trivet_wire.reply_parsing import as_dict
from trivet_wire.reply_reader import ErrorReply, Reply

T = TypeVar("T")
Words = list[bytes]
# Both forms of the classes share this module. So a function that waits is a generator: it yields each result of the
# dispatcher, which the async form must await, and receives its value.
Steps = Generator[Any, Any, T]


_first: Final[Callable[[list[Reply]], Reply]] = itemgetter(0)


def _counts(replies: list[Reply]) -> Reply:
    counts: Counter[bytes] = Counter()
    for reply in replies:
        counts.update(as_dict(reply))
    return list(chain(*counts.items()))


# The commands for all primaries, and what joins their replies.
BROADCASTS: Final[dict[bytes, Callable[[list[Reply]], Reply]]] = {
    **dict.fromkeys((b"FLUSHALL", b"FLUSHDB", b"SCRIPT LOAD", b"SCRIPT FLUSH", b"CONFIG SET"), _first),
    **dict.fromkeys((b"FUNCTION LOAD", b"FUNCTION DELETE", b"FUNCTION FLUSH", b"FUNCTION RESTORE"), _first),
    **dict.fromkeys((b"DBSIZE", b"PUBSUB NUMPAT"), sum),
    **dict.fromkeys((b"PUBSUB NUMSUB", b"PUBSUB SHARDNUMSUB"), _counts),
    **dict.fromkeys((b"KEYS", b"PUBSUB CHANNELS", b"PUBSUB SHARDCHANNELS"), lambda all: [*dict.fromkeys(chain(*all))]),
    b"RANDOMKEY": lambda keys: random.choice([key for key in keys if key is not None] or [None]),
    b"SCRIPT EXISTS": lambda replies: [min(answers) for answers in zip(*replies, strict=True)],
}
# The commands that are split by slot, with the number of words for each key.
_SPLIT: Final = {b"MGET": 1, b"MSET": 2, b"DEL": 1, b"UNLINK": 1, b"EXISTS": 1, b"TOUCH": 1}
# The scripts of register_script() by their SHA-1. A new primary lacks them, and a pipeline could not load them in time.
SCRIPTS: Final[WeakValueDictionary[bytes, Any]] = WeakValueDictionary()


class Plan(NamedTuple):
    """The calls of one command, and what makes its reply of theirs."""

    calls: Sequence[Call]
    join: Callable[[list[Reply]], Reply] = _first

    def reply(self) -> Reply:
        outcomes = [call.outcome for call in self.calls]
        return next((each for each in outcomes if isinstance(each, Exception)), None) or self.join(outcomes)

    def refusal(self) -> Reply:
        """Return why the command was not queued in a transaction, or None."""
        outcomes = [call.outcome for call in self.calls] or [self.reply()]
        return next((each for each in outcomes if isinstance(each, ErrorReply)), None)


def name_of(words: Words) -> bytes:
    name = full_name(words)
    return b" ".join(words[:2]).upper() if name == b"PUBSUB" else name


def plan(maker: CallMaker, words: Words, topology: Topology | None) -> Plan:
    """`topology` is that of a cluster for one of the BROADCASTS. A plan without calls replies with an error."""
    try:
        if topology is not None:
            return Plan(maker.calls_to_primaries(tuple(words), topology), BROADCASTS[name_of(words)])
        call = maker.call(tuple(words))
        if len(words) > 2 and words[0] == b"EVALSHA" and (script := SCRIPTS.get(words[1])) is not None:
            call.script = script.encoded
        return Plan((call,))
    except CrossSlotError as error:
        step = _SPLIT.get(words[0].upper())
        if step is not None and (len(words) - 1) % step == 0:
            return _by_slot(maker, words, step)
        refusal = ErrorReply(str(error))
    except ValueError:
        refusal = ErrorReply(f"ERR trivet_client cannot run {name_of(words).decode()} here: calls share connections")
    return Plan((), lambda _: refusal)


def _by_slot(maker: CallMaker, words: Words, step: int) -> Plan:
    places: dict[int, list[int]] = {}
    for place in range(1, len(words), step):
        places.setdefault(key_slot(words[place]), []).append(place)
    calls = [maker.call((words[0], *chain(*(words[at : at + step] for at in each)))) for each in places.values()]

    def values(replies: list[Reply]) -> Reply:
        found = dict(zip(chain(*places.values()), chain(*replies), strict=True))
        return [found[place] for place in sorted(found)]

    return Plan(calls, values if words[0].upper() == b"MGET" else _first if step == 2 else sum)


def plan_commands(dispatcher: Dispatcher, commands: Sequence[Words], allows_split: bool) -> Steps[list[Plan]]:
    """Return a plan for each command. `allows_split` is the option `split_transactions`."""
    planned, maker, topology = [], dispatcher.calls, None
    for words in commands:
        if not maker.table.describes(words[0]):
            yield dispatcher.learn(words[0])
        if is_broadcast := dispatcher.clustered and name_of(words) in BROADCASTS:
            # No node redirects such a command, so only a new topology shows a new shard.
            topology = topology or (yield dispatcher.refresh())
        planned.append(plan(maker, words, topology if is_broadcast else None))
    return planned
