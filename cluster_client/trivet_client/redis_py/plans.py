"""Turns the commands for one server into calls for a cluster, and their outcomes into the replies of one server."""

import random
from collections import Counter
from collections.abc import Callable, Sequence
from itertools import chain
from operator import itemgetter
from types import MethodType
from typing import Any, ClassVar, Final, NamedTuple
from weakref import WeakValueDictionary

import redis
from attrs import define
from redis.connection import DefaultParser, Encoder  # type: ignore[attr-defined]

from trivet_client import errors
from trivet_client.core.calls import Call, CallMaker, TransactionCall, full_name
from trivet_client.core.feeds import SHARD_CHANNEL, Topic
from trivet_client.errors import ClientError, CrossSlotError, ServerError
from trivet_client.slots import key_slot
from trivet_client.topology import Topology
from trivet_wire.reply_parsing import as_dict
from trivet_wire.reply_reader import ErrorReply, Reply

Words = list[bytes]


class ClusterUnavailable(redis.ConnectionError, errors.ClusterUnavailable):
    """Nothing has been written."""


class ConnectionLost(redis.ConnectionError, errors.ConnectionLost):
    """The command, or a part of the pipeline, may have run."""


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


def confirmations(name: bytes, topics: Sequence[Topic], subscribed: dict[Topic, None]) -> list[Reply]:
    """Apply SUBSCRIBE or one of its kin to `subscribed`, and return the replies of a server."""
    is_sharded, replies = name in (b"SSUBSCRIBE", b"SUNSUBSCRIBE"), []
    count = sum((topic.kind == SHARD_CHANNEL) == is_sharded for topic in subscribed) - len(subscribed)
    for topic in topics:
        subscribed[topic] = None
        if b"UN" in name:
            del subscribed[topic]
        replies.append([name.lower(), topic.name, count + len(subscribed)])
    return replies or [[name.lower(), None, count + len(subscribed)]]


class Part(TransactionCall):
    """The transaction of one slot."""

    def reply_from(self, replies: list[Reply]) -> Reply:
        for call, reply in zip(self.calls, replies[1:], strict=False):
            call.outcome = reply
        return super().reply_from(replies)

    def share_outcome(self) -> None:
        """Give each call its reply, after at least one part has run. EXECABORT would then invite a repetition."""
        if isinstance(self.outcome, Exception) and str(self.outcome).startswith("EXECABORT"):
            self.outcome = ErrorReply("ERR this slot has refused its part of the transaction, but other parts have run")
        for index, call in enumerate(self.calls):
            call.outcome = self.outcome[index] if isinstance(self.outcome, list) else self.outcome


def parts_of(plans: Sequence[Plan], clustered: bool, watch: Call | None) -> list[Part]:
    """Return a transaction for each slot. The first has the watched slot, and the commands without keys."""
    calls = [(call.slot if call.keys or call.is_broadcast else None, call) for each in plans for call in each.calls]
    first = watch.slot if watch else next((slot for slot, _ in calls if slot is not None), None)
    groups: dict[int | None, list[Call]] = {first: []}
    for slot, call in calls:
        groups.setdefault(slot if clustered and slot is not None else first, []).append(call)
    return [Part(group, slot) for slot, group in groups.items()]


def check_outcomes(calls: Sequence[Call]) -> None:
    """Raise if a call has got no reply. redis-py raises one error for a whole pipeline, so it must hold for all."""
    failures = [each.outcome for each in calls if isinstance(each.outcome, ClientError)]
    for failure in sorted(failures, key=lambda each: not isinstance(each, errors.ConnectionLost)):
        writes = (call.outcome for call in calls if not call.info.reads_only)
        if isinstance(failure, errors.ClusterUnavailable) and not all(type(each) is type(failure) for each in writes):
            raise ConnectionLost(f"some commands have run, but {failure}")
        if not isinstance(failure, ServerError):
            raise failure


def for_redis_py(error: ClientError | ErrorReply) -> Exception:
    if isinstance(error, ServerError | ErrorReply):
        parse: Callable[[str], Exception] = DefaultParser.parse_error
        return parse(str(error))
    return (ConnectionLost if isinstance(error, errors.ConnectionLost) else ClusterUnavailable)(str(error))


def converted(reply: Reply, encoder: Encoder | None) -> Reply:
    """Return the reply as the parser of redis-py would. Without an `encoder`, bytes stay bytes."""
    if type(reply) is bytes:
        return reply if encoder is None else reply.decode(encoder.encoding, encoder.encoding_errors)
    if isinstance(reply, list):
        return [converted(each, encoder) for each in reply]
    if isinstance(reply, dict):
        return {converted(key, encoder): converted(value, encoder) for key, value in reply.items()}
    if isinstance(reply, set):
        return {converted(each, encoder) for each in reply}
    return for_redis_py(reply) if isinstance(reply, ClientError | ErrorReply) else reply


def is_original(method: Any) -> bool:
    return type(method) is MethodType and method.__func__.__globals__["__name__"].startswith("redis.")


@define
class Answer:
    """One reply, in place of the connection that redis-py would read it from."""

    reply: Reply
    encoder: Encoder
    _resp2_fallback: ClassVar = False

    def value(self, disable_decoding: bool) -> Reply:
        reply = converted(self.reply, self.encoder if self.encoder.decode_responses and not disable_decoding else None)
        if isinstance(reply, Exception):
            raise reply
        return reply


class NoRetry:
    """It reports no failure: redis-py would turn a lost reply to EXEC into a WatchError, and callers then repeat."""

    def call_with_retry(self, do: Callable[[], Any], *_arguments: object, **_options: object) -> Any:
        return do()
