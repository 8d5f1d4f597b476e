"""Turns the commands for one server into calls for a cluster, and their outcomes into the replies of one server."""

from collections.abc import Callable, Generator, Sequence
from itertools import chain
from operator import itemgetter
from typing import Any, Final, NamedTuple, TypeVar
from weakref import WeakValueDictionary

from attrs import frozen

from trivet_client.core.calls import Call, CallMaker, full_name
from trivet_client.core.stages import may_announce
from trivet_client.dispatcher import Dispatcher
from trivet_client.errors import ClusterUnavailable, ConnectionLost, CrossSlotError
from trivet_client.routes import SPLITS, Reach, Route, Split, cursor_slot, route_of
from trivet_client.slots import key_slot
from trivet_client.topology import Topology
from trivet_wire.reply_reader import ErrorReply, Reply

T = TypeVar("T")
Words = list[bytes]
# Both forms of the classes share this module. So a function that waits is a generator: it yields each result of the
# dispatcher, which the async form must await, and receives its value.
Steps = Generator[Any, Any, T]


_first: Final[Callable[[list[Reply]], Reply]] = itemgetter(0)
_NO_REPLY: Final = (ClusterUnavailable, ConnectionLost)
CROSS_SLOT_REMEDY: Final = "use a hash tag, or split_transactions=True"


@frozen
class ScriptSource:
    """Each object that register_script() has made for this text keeps it in SCRIPTS."""

    encoded: bytes


# The scripts of register_script() by their SHA-1. A new primary lacks them, and a pipeline could not load them in time.
SCRIPTS: Final[WeakValueDictionary[bytes, ScriptSource]] = WeakValueDictionary()


class Plan(NamedTuple):
    """The calls of one command, and what makes its reply of theirs."""

    calls: Sequence[Call]
    join: Callable[[list[Reply]], Reply] = _first

    def reply(self) -> Reply:
        outcomes = []
        for call in self.calls:
            if isinstance(call.outcome, Exception):
                return call.outcome
            outcomes.append(call.outcome)
        return self.join(outcomes)

    def refusal(self) -> Reply:
        """Return why the command was not queued in a transaction, or None."""
        outcomes = [call.outcome for call in self.calls] or [self.reply()]
        return next((each for each in outcomes if isinstance(each, ErrorReply)), None)


def plan_commands(
    dispatcher: Dispatcher, commands: Sequence[Words], allows_split: bool, in_transaction: bool = False
) -> Steps[list[Plan]]:
    """Return a plan for each command. One without calls replies with an error.

    `allows_split` is the option `split_transactions`. The tables of `routes` decide where the keys do not.
    """
    planned, maker, topology = [], dispatcher.calls, None
    for words in commands:
        if not maker.table.describes(words[0]):
            yield dispatcher.learn(words[0])
        route = route_of(words) if dispatcher.clustered and not maker.table.info(words).key_specs else None
        if route is None or route.reach not in (Reach.REFUSED, Reach.PRIMARIES, Reach.NODES):
            planned.append(_on_one_shard(maker, words, allows_split))
        elif route.reach is Reach.REFUSED:
            planned.append(refused(f"ERR trivet_client cannot run {_title(words)} in a cluster. {route.note}"))
        elif route.reach is Reach.NODES and in_transaction:
            planned.append(refused(f"ERR {_title(words)} must reach the replicas too: send it outside a transaction"))
        else:
            # No node redirects such a command, so only a new topology shows a new shard.
            topology = topology or (yield dispatcher.refresh())
            planned.append((yield from _on_all(dispatcher, words, route, topology)))
    return planned


def without_false_announcements(maker: CallMaker, commands: Sequence[Words], plans: list[Plan]) -> list[Plan]:
    """End a pipeline at the first push after a write that the client refuses, or a worker would pop an ID without data.

    `core/stages.py` does the same for the writes that a server refuses.
    """
    refused_write = None
    for index, plan in enumerate(plans):
        if not plan.calls:
            info = maker.table.info(commands[index])
            if info.key_specs and not info.reads_only:
                refused_write = _title(commands[index])
        elif refused_write and may_announce(plan.calls[0]):
            unsent = refused(f"ERR the command was not sent, because an earlier {refused_write} has been refused")
            return plans[:index] + [unsent] * (len(plans) - index)
    return plans


def _on_one_shard(maker: CallMaker, words: Words, allows_split: bool) -> Plan:
    """Plan a command for the shard of its keys. If they are in several slots, split it or refuse it."""
    try:
        call = maker.call(tuple(words))
    except CrossSlotError as error:
        split = SPLITS.get(words[0].upper())
        if split is None or (len(words) - 1 - split.trailing) % split.step:
            return refused(str(error))
        if split.needs_consent and not allows_split:
            return refused(f"CROSSSLOT The keys of {_title(words)} must share a slot: {CROSS_SLOT_REMEDY}")
        return _by_slot(maker, words, split)
    except ValueError:
        return refused(f"ERR trivet_client cannot run {_title(words)} here: calls share connections")
    if call.waits_for_index and (slot := cursor_slot(words)) is not None:
        call.slot, call.primary_only = slot, True
    elif len(words) > 2 and words[0] == b"EVALSHA" and (script := SCRIPTS.get(words[1])) is not None:
        call.script = script.encoded
    return Plan((call,))


def _by_slot(maker: CallMaker, words: Words, split: Split) -> Plan:
    end = len(words) - split.trailing
    places: dict[int, list[int]] = {}
    for place in range(1, end, split.step):
        places.setdefault(key_slot(words[place]), []).append(place)
    calls = [
        maker.call((words[0], *chain(*(words[at : at + split.step] for at in each)), *words[end:]))
        for each in places.values()
    ]

    def join(replies: list[Reply]) -> Reply:
        if split.join is not None:
            return split.join(replies, words)
        found = dict(zip(chain(*places.values()), chain(*replies), strict=True))
        return [found[place] for place in sorted(found)]

    return Plan(calls, join)


def _on_all(dispatcher: Dispatcher, words: Words, route: Route, topology: Topology) -> Steps[Plan]:
    calls = dispatcher.calls.calls_to_primaries(tuple(words), topology)
    others = topology.addresses - topology.failed - {shard.primary for shard in topology.shards}
    to_replicas = []
    for address in sorted(others) if route.reach is Reach.NODES else ():
        to_replicas.append(dispatcher.calls.call(tuple(words)))
        to_replicas[-1].node = address
    if not route.only_asks or not to_replicas:
        return Plan([*calls, *to_replicas], lambda replies: route.join(replies, words))
    # The replicas are asked apart, because a call without a reply fails the whole pipeline.
    yield dispatcher.run(to_replicas)
    outcomes = [call.outcome for call in to_replicas if not isinstance(call.outcome, _NO_REPLY)]
    refusal = next((each for each in outcomes if isinstance(each, Exception)), None)
    return Plan(calls, lambda replies: refusal or route.join([*replies, *outcomes], words))


def refused(text: str) -> Plan:
    return Plan((), lambda _: ErrorReply(text))


def _title(words: Words) -> str:
    return full_name(words).decode(errors="replace")
