"""Decides when to fetch the topology, and whom to ask.

A search starts after request(), and regularly to find new replicas. While a primary is late or a shard is not well,
the client searches fifty times a second at first, twenty times after a second, and four times a second after five
seconds. That time counts from the unanswered request. The client leaves a primary only if a search names another.

A search asks the servers in random order, the user's sentinels before others, and suspect ones last. It asks the next
one as soon as one has failed, or is STAGGER_S late, but still accepts late answers. While calls wait, it waits no
longer than between two searches, because the asked server may have vanished with the primary's host.
The first answer ends the search, unless it may come from another cluster (see `sources`).
"""

import math
import random
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from attrs import Factory, define

from trivet_client.arguments import pack_command
from trivet_client.core.link import Exchange, Host, Link
from trivet_client.core.nodes import SUSPECT_AFTER_S, Nodes
from trivet_client.core.sources import SILENCE_S, Answer, NoAnswer, Question, Source
from trivet_client.errors import ClientError, ClusterUnavailable, ConnectionRejected, describe
from trivet_client.options import Options
from trivet_client.topology import EMPTY, Topology
from trivet_wire.addresses import Address

REFRESH_PAUSE_S: Final = 0.05
# A synchronous failover takes a fifth of a second, and no node tells a client of its end.
_SHORTEST_PAUSE_S: Final = 0.02
_LONGEST_PAUSE_S: Final = 0.25
STAGGER_S: Final = 0.1
# Sentinels that were set up anew count their epochs from 0. So an older epoch is accepted if all sentinels have one, or
# if those that answer have had no other for this long.
OLDER_EPOCHS_S: Final = 5.0
_OLDER_EPOCH: Final = NoAnswer("it does not know the latest failover")


def search_pause_s(outage_s: float) -> float:
    """Return the pause between searches. It makes a long outage at most a twentieth longer."""
    return min(max(_SHORTEST_PAUSE_S, outage_s / 20), _LONGEST_PAUSE_S)


@define(eq=False, repr=False)
class Discovery:
    """Searches over the links of `nodes`. After each search, it tells `on_end` whether it has taken a new cluster."""

    _host: Host
    _source: Source
    _options: Options
    _nodes: Nodes
    _rng: random.Random
    _on_end: Callable[[bool], None]
    topology: Topology = EMPTY
    # Why the latest search has found nothing, or None.
    failure: ClientError | None = None
    searches_started: int = 0
    searches_ended: int = 0
    _epoch: int = 0
    _older_since: float = math.inf
    # The pause before the requested search. It is infinite without a request.
    _pause_s: float = math.inf
    _stagger_s: float = STAGGER_S
    _ended_at: float = -math.inf
    _wants_tick_at: float = math.inf
    _asked_at: float = 0.0
    _expected_at: float = 0.0
    _unasked: list[Address] = Factory(list)
    _asked: dict[Exchange, Link] = Factory(dict)
    _failures: dict[Address, Exception] = Factory(dict)
    # The answers of this search that may come from another cluster, and since when searches have had no others.
    # After a search, there are such answers only if it has found no better one.
    doubtful: dict[Address, Answer] = Factory(dict)
    _doubtful_since: float = math.inf

    def request(self, pause_s: float = REFRESH_PAUSE_S) -> None:
        """Ask for a search that starts after now, and `pause_s` after the last one."""
        if pause_s < self._pause_s:
            self._pause_s = pause_s
            self._host.tick_by(self._next_step_at())

    def hurry(self, outage_s: float) -> None:
        """Call this in each tick while calls wait for a new primary. It asks for a search, and for the next tick."""
        self.request(pause_s := search_pause_s(outage_s))
        self._stagger_s = min(self._stagger_s, pause_s)
        self._wants_tick_at = min(self._wants_tick_at, self._host.now() + pause_s)

    def tick(self, now: float) -> float:
        """Return the time of the next tick."""
        if now >= self._next_step_at():
            if self.searches_started == self.searches_ended:
                self._start(now)
            elif self._unasked:
                self._ask_next()
            else:
                self._failures |= {link.address: TimeoutError("no reply in time") for link in self._asked.values()}
                self._conclude()
        wants_tick_at, self._wants_tick_at = self._wants_tick_at, math.inf
        return min(wants_tick_at, self._next_step_at())

    def stop(self) -> None:
        """Give up the running search."""
        for exchange, link in self._asked.items():
            link.withdraw(exchange)
        self._asked.clear()
        self._unasked.clear()
        self.searches_ended = self.searches_started

    def _next_step_at(self) -> float:
        if self.searches_started > self.searches_ended:
            if self._unasked:
                return self._expected_at + self._stagger_s
            if self.doubtful and not self._source.membership.ids:
                # Dead addresses in a URL must not delay the start.
                return self._expected_at + SUSPECT_AFTER_S
            # The last server has time to connect, and as much to answer.
            lookup_s = max((link.lookup_s for link in self._asked.values()), default=0.0)
            started_at = max(self._asked_at + lookup_s, self._nodes.login.delayed_until)
            stalled_s = self._host.stalls.between_s(started_at, self._host.now())
            return started_at + stalled_s + 2 * self._nodes.options.connect_timeout_s
        if self._pause_s < math.inf:
            return self._ended_at + self._pause_s
        return math.inf if self.topology is EMPTY else self._ended_at + self._source.refresh_every_s

    def _start(self, now: float) -> None:
        self._pause_s = math.inf
        self.searches_started += 1
        self._failures, self.doubtful = {}, {}
        if now - self._ended_at > SILENCE_S:
            # The known nodes may have been well while nobody has asked them.
            self._doubtful_since = math.inf
        # Sort first, so that equal seeds give equal orders: the order of a set differs between processes.
        candidates = self._source.candidates(self.topology)
        self._unasked = sorted(candidates)
        self._rng.shuffle(self._unasked)
        self._unasked += sorted(self._source.fallbacks - candidates)
        self._unasked.sort(key=lambda address: address in self.topology.failed or self._nodes.is_suspect(address, now))
        self._ask_next()

    def _ask_next(self) -> None:
        address = self._unasked.pop(0)
        self._asked_at = self._host.now()
        node = self._nodes.at(address)
        self._expected_at = self._asked_at + node.round_trip.usual_s * (1 if node.is_connected else 3)
        self._continue(address, self._source.question(address, self._options), None)

    def _continue(self, address: Address, question: Question, replies: Any) -> None:
        try:
            requests = question.send(replies)
        except StopIteration as end:
            self._use_answer(address, end.value)
        except (NoAnswer, ConnectionRejected) as error:
            self._pass_over(address, error)
        except (LookupError, TypeError, ValueError, AttributeError) as error:
            self._pass_over(address, NoAnswer(f"unusable topology: {error!r}"))
        else:
            exchange = Exchange(b"".join(map(pack_command, requests)), len(requests), partial(self._answered, question))
            link = self._asked[exchange] = self._nodes.at(address).shared_link()
            link.submit(exchange)

    def _answered(self, question: Question, exchange: Exchange) -> None:
        address = self._asked.pop(exchange).address
        if exchange.failure is None:
            self._continue(address, question, exchange.replies)
        else:
            self._pass_over(address, exchange.failure)

    def _use_answer(self, address: Address, answer: Answer) -> None:
        if answer.epoch < self._epoch:
            self._pass_over(address, _OLDER_EPOCH)
        elif self._source.membership.is_confirmed_by(answer.membership, address):
            self._accept(answer)
        else:
            self.doubtful[address] = answer
            self._pass_over(address, NoAnswer("it belongs to another cluster"))

    def _accept(self, answer: Answer) -> None:
        is_new_cluster = self._source.membership.is_foreign(answer.membership)
        self.topology, self._epoch, self._source.membership = answer.topology, answer.epoch, answer.membership
        self._source.fallbacks, self.doubtful = answer.fallbacks, {}
        self._older_since = self._doubtful_since = math.inf
        self._end(None, is_new_cluster)

    def _pass_over(self, address: Address, failure: Exception) -> None:
        self._failures[address] = failure
        if self._unasked:
            self._ask_next()
        elif not self._asked:
            self._conclude()

    def _conclude(self) -> None:
        """End a search in which no answer was good enough to be taken at once."""
        known, now = self._source.membership, self._host.now()
        best = max(self.doubtful.values(), key=lambda answer: known.likeness(answer.membership), default=None)
        patience_s = math.inf if best is None else known.patience_s(best.membership, self._failures)
        self._doubtful_since = math.inf if patience_s == math.inf else min(self._doubtful_since, now)
        if best is None or now - self._doubtful_since < patience_s:
            self._fail()
        else:
            self._accept(best)

    def _fail(self) -> None:
        now = self._host.now()
        are_older = [error is _OLDER_EPOCH for error in self._failures.values()]
        self._older_since = min(self._older_since, now) if any(are_older) else math.inf
        if all(are_older) or now - self._older_since >= OLDER_EPOCHS_S:
            self._epoch = 0
        # A sentinel that the user has not named may have another password, and the named ones may be back soon.
        unnamed = self._source.fallbacks - self._source.named
        failures = (error for address, error in self._failures.items() if address not in unnamed)
        rejections = (error for error in failures if isinstance(error, ConnectionRejected))
        causes = "; ".join(f"{address}: {describe(error)}" for address, error in self._failures.items())
        self._end(next(rejections, None) or ClusterUnavailable(f"no server could be asked: {causes}"))

    def _end(self, failure: ClientError | None, is_new_cluster: bool = False) -> None:
        self.stop()
        self.failure, self._stagger_s = failure, STAGGER_S
        self._ended_at = self._host.now()
        self._host.tick_by(self._next_step_at())
        self._on_end(is_new_cluster)
