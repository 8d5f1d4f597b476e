# Generated from trivet_client/recipes/replication.py by generate.py. Do not edit.
"""Steps that count only when replicas have them: a script, and a WAIT that it shares (`core/group_commit.py`).

A step with too few confirmations runs again, on the primary that serves it then. Its first reply is never accepted
later, because it may come from a primary that has been replaced. Since Redis 7.2, WAIT covers only the writes of its
own connection. So the script must write also when it finds that it has run before.

With synchronous replication, the reply is the confirmation. The script reports the mode each time, so a step that
finds it switched off runs again with WAIT.

A cluster lists a dead replica as up for its whole node timeout. `_EndedReplicas` finds out sooner.

With a fixed address, nobody tells the client whether a silent replica has failed, or has replaced the primary. So steps
keep requiring as many replicas as have confirmed before (`_Precedent`).
"""

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple
from weakref import WeakKeyDictionary

from trivet_client.arguments import Argument, encode_argument
from trivet_client.clock import monotonic
from trivet_client.core.calls import Call, Confirmation
from trivet_client.errors import ClientError, ClusterUnavailable, ConnectionLost, server_error
from trivet_client.options import Options
from trivet_client.recipes.shared import checks
from trivet_client.recipes.shared.failures import NotReplicated
from trivet_client.recipes.shared.replication import counting_replicas, disconnected_replicas
from trivet_client.slots import key_slot
from trivet_client.sync.client import BaseClient
from trivet_client.sync.connection import open_connection
from trivet_client.topology import Shard
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ErrorReply
from trivet_wire.units import MS_PER_S

_FIRST_WAIT_MS: Final = 200
_LONGEST_WAIT_MS: Final = 1600
# Counting costs a tenth of a step. A step that would wait for no replica counts in any case.
_COUNT_EVERY_S: Final = 0.1
# How often to look for ended replicas, for how long a finding counts, and how long each node has to answer.
_LOOK_EVERY_S: Final = 0.5
_ENDED_FOR_S: Final = 1.0
_ANSWER_S: Final = 0.25
_WITHOUT_WAIT: Final = (
    "the primary has stored the write, but refuses WAIT, so no replica has confirmed it: "
    "let the user run WAIT, or give the recipe replicas=0"
)
_FIXED_ADDRESS: Final = (
    " (the server at this fixed address may have been replaced; "
    "if a replica is gone for good, make a new client, or pass the recipe a number of replicas)"
)


class Confirmed(NamedTuple):
    reply: Any
    replicas: int
    sent_at: float
    is_synchronous: bool = False
    # The error of a server that does not let this client run WAIT.
    refusal: ErrorReply | None = None


class _Count(NamedTuple):
    """What a primary has said about its replicas."""

    live: int = 0
    is_synchronous: bool = False
    counted_at: float = -math.inf


class _Precedent:
    """The most replicas that have confirmed a step at a fixed address."""

    replicas = 0
    _confirmed_at = -math.inf
    _history = b""

    def note_confirmation(self, replicas: int, sent_at: float) -> None:
        if replicas >= self.replicas:
            self.replicas, self._confirmed_at = replicas, sent_at

    def note_primary(self, history: bytes, uptime_s: int) -> None:
        """Start anew if the address now leads to a promoted replica, as that of a proxy does after a failover.

        A replaced primary that restarts has a new history too, but it has started after the last confirmation.
        """
        # The uptime can be a second too high.
        if history not in (b"", self._history) and monotonic() - uptime_s + 1 < self._confirmed_at:
            self.replicas = 0
        self._history = history


class _Knowledge:
    """What all recipes of a client have learned. An application may well make a new `Lock` for each request."""

    def __init__(self) -> None:
        self.counts: dict[object, _Count] = {}
        self.looked_at: dict[Shard, float] = {}
        self.findings: dict[Shard, tuple[int, float]] = {}
        self.precedent = _Precedent()
        # When a WAIT has last ended with too few replicas.
        self.missed_at = -math.inf


# By the runtime of each client.
_KNOWLEDGE: Final[WeakKeyDictionary[object, _Knowledge]] = WeakKeyDictionary()


class _EndedReplicas:
    """Counts the replicas whose port is closed, and to which their primary and most primaries have no connection.

    A closed port alone can be a firewall, behind which the majority promotes the replica. Lost connections alone can be
    a short partition. A replica that is only silent never counts.
    """

    def __init__(self, client: BaseClient[Any], knowledge: _Knowledge) -> None:
        self._client = client
        self._looked_at = knowledge.looked_at
        self._findings = knowledge.findings

    def count(self, shard: Shard) -> int:
        ended, found_at = self._findings.get(shard, (0, 0.0))
        return ended if ended and monotonic() - found_at < _ENDED_FOR_S else 0

    def look(self, key: bytes, has_missed_one: bool) -> None:
        """Renew an earlier finding about the key's shard, or look for the cause of a missing confirmation."""
        shard = self._client.topology.owners[key_slot(key)] if has_missed_one or self._findings else None
        if shard is None or not (has_missed_one or shard in self._findings):
            return
        now = monotonic()
        if now - self._looked_at.get(shard, -math.inf) < _LOOK_EVERY_S:
            return
        self._looked_at[shard] = now
        ended = self._count_disconnected(shard.primary, now + _LOOK_EVERY_S)
        if ended and (closed := sum([self._is_closed(replica) for replica in shard.replicas])):
            self._findings[shard] = min(ended, closed), now
        else:
            self._findings.pop(shard, None)

    def _count_disconnected(self, primary: Address, deadline: float) -> int:
        others = [each for each in self._client.topology.primaries if each != primary]
        missing_votes = (len(others) + 1) // 2
        ids = disconnected_replicas(self._nodes_seen_by(primary), only_own=True)
        for other in others:
            if not ids or not missing_votes or monotonic() >= deadline:
                break
            if ids <= disconnected_replicas(self._nodes_seen_by(other)):
                missing_votes -= 1
        return 0 if missing_votes else len(ids)

    def _nodes_seen_by(self, address: Address) -> bytes:
        hasty = self._client.as_bytes().with_options(retry_timeout_s=_ANSWER_S, fail_fast=False)
        with suppress(ClientError):
            return bytes(hasty.execute_on(address, "CLUSTER", "NODES"))
        return b""

    def _is_closed(self, address: Address) -> bool:
        try:
            connection = open_connection(address, Options(tls=self._client.options.tls, connect_timeout_s=_ANSWER_S))
        except (OSError, ClientError) as error:
            return isinstance(error, ConnectionRefusedError)
        connection.close_now()
        return False


class ReplicatedScript:
    """A script that waits for `replicas`. None means all of its shard that are up, or may be promoted.

    If it `is_exclusive`, a lost step could admit two holders. Then only the servers decide that a replica has failed.
    """

    def __init__(self, client: BaseClient[Any], source: str, replicas: int | None, is_exclusive: bool = False) -> None:
        self._client = client
        skips_ended = replicas is None and not is_exclusive and client._dispatcher.clustered
        self._knowledge = knowledge = _KNOWLEDGE.setdefault(client._dispatcher.runtime, _Knowledge())
        self._ended = _EndedReplicas(client, knowledge) if skips_ended else None
        self._script = client.register_script(source)
        self._counting_script = client.register_script(counting_replicas(source))
        self._counts = knowledge.counts if replicas is None else {}
        self._replicas = None if replicas is None else checks.count("replicas", replicas, 0)
        is_alone = replicas is None and not client._dispatcher.knows_replicas
        self._precedent = knowledge.precedent if is_alone else None

    def is_delayed(self) -> bool:
        """Return whether a step may have to stand behind a long WAIT of the client's other steps."""
        return monotonic() - self._knowledge.missed_at < 2 * _LONGEST_WAIT_MS / MS_PER_S

    def __call__(
        self,
        keys: Sequence[bytes],
        args: Sequence[Argument],
        has_written: Callable[[Any], bool] = bool,
        timeout_s: float = math.inf,
        *,
        has_alternative: bool = False,
        has_run: bool = False,
    ) -> Confirmed:
        """Raises NotReplicated after `retry_timeout_s` or `timeout_s`. `has_written` tells which replies need WAIT.

        If the same step `has_run` before, a failure is ConnectionLost, and never ClusterUnavailable.
        """
        if self._replicas is None and not self._client.topology.shards:
            self._client.refresh_topology()
        deadline = monotonic() + min(self._client.options.retry_timeout_s, timeout_s)
        wait_ms = _FIRST_WAIT_MS
        if self._ended is not None:
            self._ended.look(keys[0], has_missed_one=False)
        primary, known = self._shard_of(keys[0])
        live, is_synchronous, counted_at = self._counts.get(primary) or _Count()
        asked = 0 if is_synchronous else max(known, live)
        should_count = not asked or monotonic() - counted_at > _COUNT_EVERY_S
        failure = None
        while True:
            try:
                counts = should_count and self._replicas is None
                call = (self._counting_script if counts else self._script).make_call(keys, args)
                call.confirmation = Confirmation(asked, wait_ms) if asked else None
                call.has_alternative, call.may_have_run = has_alternative, has_run or failure is not None
                step, live = self._run(call, keys[0], counts)
                if step.replicas < asked and not step.is_synchronous:
                    self._knowledge.missed_at = monotonic()
                wanted = max(asked, live, self._shard_of(keys[0])[1])
                if step.is_synchronous or not has_written(step.reply) or step.replicas >= wanted:
                    return step
                if step.refusal is not None:
                    raise server_error(ErrorReply(f"{step.refusal} ({_WITHOUT_WAIT})"))
                failure = NotReplicated(
                    f"{step.replicas} of {wanted} replicas have confirmed the write to {keys[0]!r}"
                    + (_FIXED_ADDRESS if self._precedent is not None else "")
                )
                if step.replicas < asked:
                    self._client.refresh_topology()
                    if self._ended is not None:
                        self._ended.look(keys[0], has_missed_one=True)
                    if monotonic() >= deadline:
                        raise failure
                    wanted, wait_ms = self._shard_of(keys[0])[1], min(2 * wait_ms, _LONGEST_WAIT_MS)
                asked, should_count = wanted, True
            except (ClusterUnavailable, ConnectionLost) as error:
                if failure is None or error is failure:
                    raise
                # An earlier attempt has certainly run.
                raise failure from error

    def _shard_of(self, key: bytes) -> tuple[object, int]:
        """Return the primary, and the number of replicas that the caller, the topology or the precedent names."""
        if self._replicas is not None:
            return None, self._replicas
        if self._precedent is not None:
            return None, self._precedent.replicas
        shard = self._client.topology.owners[key_slot(key)]
        if shard is None:
            return None, 0
        ended = 0 if self._ended is None else self._ended.count(shard)
        return shard.primary, len(shard.replicas) + len(shard.cut_off) - ended

    def _run(self, call: Call, key: bytes, counts: bool) -> tuple[Confirmed, int]:
        """Return the step, and the live replicas of its primary if its script `counts` them, else 0."""
        sent_at, live = monotonic(), 0
        reply = self._client._decode(self._client._dispatcher.reply(call))
        if counts:
            live, reply, members, history, uptime_s = reply
            if self._precedent is not None:
                self._precedent.note_primary(encode_argument(history), uptime_s)
            self._counts[self._shard_of(key)[0]] = _Count(live, members > 0, sent_at)
            if members:
                return Confirmed(reply, members - 1, sent_at, is_synchronous=True), live
        waited = 0 if call.confirmation is None else call.confirmation.reply
        if not isinstance(waited, ErrorReply):
            if self._precedent is not None:
                self._precedent.note_confirmation(waited, sent_at)
            return Confirmed(reply, waited, sent_at), live
        # A primary that has just been replaced refuses WAIT, too.
        is_lasting = waited.code in ("ERR", "NOPERM") and "with replica instances" not in str(waited)
        return Confirmed(reply, 0, sent_at, refusal=waited if is_lasting else None), live
