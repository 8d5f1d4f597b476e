"""Turns replies and errors into those of redis-py."""

import gc
from collections.abc import Callable, Sequence
from functools import partial
from operator import methodcaller
from typing import Any, Final

import redis
from redis.connection import DefaultParser, Encoder  # type: ignore[attr-defined]

from trivet_client import errors
from trivet_client.core.calls import Call
from trivet_client.errors import ClientError, ServerError
from trivet_client.replies import with_leaves
from trivet_wire.reply_reader import ErrorReply, Reply

_PLAIN: Final = frozenset({bytes, int, float, bool, type(None), list, dict, set})


class ClusterUnavailable(redis.ConnectionError, errors.ClusterUnavailable):
    """Nothing has been written."""


class ConnectionLost(redis.ConnectionError, errors.ConnectionLost):
    """The command, or a part of the pipeline, may have run."""


def check_outcomes(calls: Sequence[Call]) -> None:
    """Raise if a call has got no reply. redis-py raises one error for a whole pipeline, so it must hold for all."""
    failures = [each.outcome for each in calls if isinstance(each.outcome, ClientError)]
    if not failures:
        return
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
    if encoder is None and (type(reply) is bytes or _is_plain(reply)):
        return reply
    return with_leaves(reply, partial(_converter, encoder))


def _is_plain(reply: Reply) -> bool:
    """Return whether no part of a reply needs another class. A loop in Python over all parts would take far longer."""
    level = [reply]
    while level and _PLAIN.issuperset(map(type, level)):
        level = gc.get_referents(*level)
    return not level


def _converter(encoder: Encoder | None, kind: type) -> Callable[[Any], Reply] | None:
    if kind is not bytes or encoder is None:
        return for_redis_py if issubclass(kind, (ClientError, ErrorReply)) else None
    codec = encoder.encoding, encoder.encoding_errors
    return bytes.decode if codec == ("utf-8", "strict") else methodcaller("decode", *codec)


class NoRetry:
    """It reports no failure: redis-py would turn a lost reply to EXEC into a WatchError, and callers then repeat."""

    def call_with_retry(self, do: Callable[[], Any], *_arguments: object, **_options: object) -> Any:
        return do()


NO_RETRY: Final = NoRetry()
