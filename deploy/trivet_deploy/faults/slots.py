"""Moves slots between the primaries of a local cluster, in steps between which a test can send requests."""

from collections.abc import Callable, Sequence
from typing import Protocol

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, Reply
from trivet_wire.reply_parsing import info_fields

_KEYS_AT_ONCE = 100
_MIGRATE_TIMEOUT_MS = 5000
_AGREEMENT_TIMEOUT_S = 30.0
_POLL_INTERVAL_S = 0.005


class Clock(Protocol):
    def monotonic_s(self) -> float: ...

    def sleep(self, seconds: float) -> None: ...


@attrs.define
class SlotMove:
    """The move of a slot from the primary with the port `source` to the one with the port `target`."""

    slot: int
    source: int
    target: int
    # It takes a port and requests. It returns the replies, or raises ErrorReply or OSError, as the methods do.
    _call_all: Callable[[int, Sequence[Sequence[Argument]]], list[Reply]] = attrs.field(repr=False)
    # It returns the nodes that must learn the new owner.
    _ports: Callable[[], Sequence[int]] = attrs.field(repr=False)
    # Where the source sends the keys.
    _target_address: Address = attrs.field(repr=False)
    _clock: Clock = attrs.field(repr=False)
    _password: str = attrs.field(default="", repr=False)

    def begin(self) -> None:
        """From now on the source answers ASK for each key of the slot that it does not have."""
        self._set_slot(self.target, "IMPORTING", self._id(self.source))
        self._set_slot(self.source, "MIGRATING", self._id(self.target))

    def move_keys(self, *keys: str | bytes, database: int = 0) -> None:
        """Move those of these keys that exist."""
        address, login = self._target_address, ("AUTH", self._password) if self._password else ()
        migrate = ("MIGRATE", address.host, address.port, "", database, _MIGRATE_TIMEOUT_MS, "REPLACE", *login, "KEYS")
        self._call(self.source, *migrate, *keys, database=database)

    def finish(self) -> None:
        """Move the remaining keys, and return when all nodes know the new owner."""
        for name in info_fields(self._call(self.source, "INFO", "keyspace")):
            database = int(name.removeprefix("db"))
            listing = ("CLUSTER", "GETKEYSINSLOT", self.slot, _KEYS_AT_ONCE)
            while keys := self._call(self.source, *listing, database=database):
                self.move_keys(*keys, database=database)
        self._set_slot(self.target, "NODE", self._id(self.target))
        self.wait_for_agreement()
        # A primary that has lost its last slot becomes a replica.
        if info_fields(self._call(self.source, "INFO", "replication"))["role"] == "master":
            self._set_slot(self.source, "STABLE")

    def move(self) -> None:
        self.begin()
        self.finish()

    def wait_for_agreement(self) -> None:
        deadline = self._clock.monotonic_s() + _AGREEMENT_TIMEOUT_S
        for port in self._ports():
            while not self._knows_the_target(port):
                if self._clock.monotonic_s() > deadline:
                    raise LocalServerError(f"the node on port {port} has not learned that slot {self.slot} has moved")
                self._clock.sleep(_POLL_INTERVAL_S)

    def _knows_the_target(self, port: int) -> bool:
        ranges = self._call(port, "CLUSTER", "SLOTS")
        return any(first <= self.slot <= last and owner[1] == self.target for first, last, owner, *_ in ranges)

    def _id(self, port: int) -> bytes:
        return bytes(self._call(port, "CLUSTER", "MYID"))

    def _set_slot(self, port: int, *state: Argument) -> None:
        self._call(port, "CLUSTER", "SETSLOT", self.slot, *state)

    def _call(self, port: int, *arguments: Argument, database: int = 0) -> Reply:
        return self._call_all(port, [("SELECT", database), arguments] if database else [arguments])[-1]
