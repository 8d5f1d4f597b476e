"""The faults of workers. Each hits the worker that has sent the command."""

import contextlib
from typing import Final

from trivet_deploy.faults.exchanges import Verdict
from trivet_deploy.testing.chaos.action import Action
from trivet_deploy.testing.chaos.draw import Moment
from trivet_deploy.testing.chaos.words import name_text
from trivet_deploy.testing.workers import Worker
from trivet_wire.connection import ErrorReply
from trivet_wire.units import MS_PER_S

_DOWN_S: Final = (0.05, 0.5, 2, 10)
_PAUSES_S: Final = (0.2, 2, 12, 45, 90)
_CLOCK_OFFSETS_S: Final = (1, 10, 60, 600, 3600)
# So often a pause outlasts a key that the worker has used, if that key expires soon enough to be a lease.
_LEASE_CHANCE: Final = 0.7
_LEASE_MAX_MS: Final = 130_000
# Others poll during a pause, and the simulation limits their time. Beyond this sum, the pauses of a block are short.
_LONG_PAUSES_MAX_S: Final = 150
_BEYOND_LEASE_S: Final = (0.01, 0.1, 0.5, 2)


class WorkerAction(Action):
    @property
    def _worker(self) -> Worker:
        assert self._request.worker is not None
        return self._request.worker

    @property
    def _name(self) -> str:
        return self._stage.story.name_of(self._worker, name_text(self._worker.name))

    @property
    def _is_running(self) -> bool:
        return not self._request.is_sender_killed and self._worker.state == "running"

    def _worker_crash(self) -> None:
        if not self._is_running:
            return
        worker, starts = self._worker, self._worker.starts
        worker.kill()
        self._stage.note("fault", f"{self._name} crashed{self._when()}")
        self._request.is_told = True
        self._release(Verdict.CLOSE)
        self._sleep(self._fault.random.choice(_DOWN_S))
        if (worker.state, worker.starts) == ("dead", starts):
            worker.restart()
            self._stage.note("repair", f"{self._name} started again")

    def _worker_pause(self) -> None:
        if not self._is_running:
            return
        self._worker.pause()
        try:
            self._stage.note("fault", f"{self._name} was paused{self._when()}")
            if self._fault.moment is not Moment.SENT:
                self._release(Verdict.PASS)
            began_s = self._stage.now_s()
            pause_s = self._pause_s()
            self._stage.paused_s += pause_s
            self._sleep(pause_s)
        finally:
            if is_alive := not self._request.is_sender_killed:
                self._worker.resume()
        if is_alive:
            self._stage.note("repair", f"{self._name} continued after {self._stage.now_s() - began_s:.1f} s")
        self._request.is_told = not is_alive
        self._release(Verdict.PASS if is_alive else Verdict.CLOSE)

    def _worker_clock(self) -> None:
        random = self._fault.random
        offset_s = random.choice(_CLOCK_OFFSETS_S) * random.choice((-1, 1))
        self._stage.clocks_s.setdefault(self._worker, self._worker.clock_s)
        self._worker.set_clock(offset_s)
        side = "ahead" if offset_s > 0 else "behind"
        self._stage.note("fault", f"the clock of {self._name} jumped, and was {abs(offset_s)} s {side}")

    def _when(self) -> str:
        words, place = self._request.words, self._request.sender.place
        texts = {Moment.SENT: f" before it sent {words}", Moment.RAN: f" before it had read the reply to {words}"}
        text = texts.get(self._fault.moment, "")
        return f"{text}  ({place})" if text and place else text

    def _pause_s(self) -> float:
        random = self._fault.random
        if self._stage.paused_s > _LONG_PAUSES_MAX_S:
            return random.choice(_PAUSES_S[:2])
        if random.random() < _LEASE_CHANCE and (leases_ms := self._leases_ms()):
            return random.choice(leases_ms) / MS_PER_S + random.choice(_BEYOND_LEASE_S)
        return random.choice(_PAUSES_S)

    def _leases_ms(self) -> list[int]:
        ttls_ms: dict[tuple[int, bytes], int] = {}
        for exchange in list(self._stage.recent[self._worker]):
            if self._stage.server(exchange.port).state == "running":
                with contextlib.suppress(OSError, ErrorReply):
                    for key in self._keys(exchange):
                        if (exchange.database, key) not in ttls_ms:
                            [ttls_ms[exchange.database, key]] = self._call_all(exchange, (b"PTTL", key))
        return [ttl_ms for ttl_ms in ttls_ms.values() if 0 < ttl_ms <= _LEASE_MAX_MS]
