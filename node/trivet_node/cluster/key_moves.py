"""The rules that make a failed MIGRATE harmless while a slot moves key by key.

The keys of a MIGRATE without replies may have arrived at the target, or may arrive at any later time. A late one would
overwrite a newer value. An early one would reappear, by ASK, when a client deletes the key on the source.

    fence     The source begins each attempt with FENCE and a rising number. The target then closes the earlier
              connection of that shard. It refuses a FENCE with an older number or epoch, or of a replaced primary.
    doubt     The keys of a failed attempt are in doubt. With a ledger, so are all keys of migrating slots on a primary
              that begins to serve. The source refuses to change such a key, and sends no client to the target for it.
    discard   The source sends a FENCE that names these keys. The target deletes its copies. Its reply ends the doubt.

    CLUSTER SYNCSLOTS FENCE source-id config-epoch number [database key ...]

A target that does not know FENCE replies with an error, and MIGRATE works as in Redis.
"""

from typing import Final, final

from trivet_wire.slots import key_slot

# The error with which a target refuses a FENCE. The greatest number that it has got from the source follows.
STALE: Final = b"STALE"
# Numbers follow the time of day in microseconds, so one reservation lasts for about an hour.
_RESERVED_NUMBERS: Final = 1 << 32


@final
class Fence:
    """A FENCE that a target has got, and the ID of the client that has sent it."""

    def __init__(self, node_id: str, epoch: int, number: int, client_id: int) -> None:
        self.node_id: str = node_id
        self.epoch: int = epoch
        self.number: int = number
        self.client_id: int = client_id


@final
class KeyMoves:
    """The state of a node as a source and as a target. Only `reserved_number` is saved."""

    def __init__(self) -> None:
        # For each slot that the target has set aside: the ID of the source's connection, and the target's config epoch.
        self.set_aside: dict[int, tuple[int, int]] = {}
        # The number of the last FENCE that this node has sent.
        self.number: int = 0
        # The next process continues from here. Its clock may be behind, and a FENCE of this one may still be under way.
        self.reserved_number: int = 0
        # For each slot with keys in doubt: their databases and names, with the value of `number` when the doubt began.
        self.doubted: dict[int, dict[tuple[int, bytes], int]] = {}
        # Whether a request to discard keys may still be on its way.
        self.is_discarding: bool = False
        # The newest one that this node has accepted, by the ID of the source's shard.
        self.fences: dict[str, Fence] = {}

    def take_number(self, now_ms: int) -> bool:
        """Raise `number` for a FENCE. Return whether nodes.conf must be on disk before that is sent.

        Releases before 0.12 reserve no numbers. The Unix time `now_ms` makes the number greater than theirs.
        """
        self.number = max(self.number + 1, now_ms * 1000)
        if self.number <= self.reserved_number:
            return False
        self.reserved_number = self.number + _RESERVED_NUMBERS
        return True

    def doubt(self, database: int, keys: list[bytes]) -> None:
        for key in keys:
            self.doubted.setdefault(key_slot(key), {})[database, key] = self.number

    def has_doubt(self, database: int, keys: list[bytes]) -> bool:
        return len(self.doubted) != 0 and any((database, key) in self.doubted.get(key_slot(key), {}) for key in keys)

    def end_doubt(self, keys: list[tuple[int, bytes]], number: int) -> None:
        """Record that the target has answered FENCE `number` for some keys. A doubt that has begun since then stays."""
        assert number <= self.number
        for database, key in keys:
            if self.doubted.get(key_slot(key), {}).get((database, key), number) < number:
                self.forget(database, key)

    def forget(self, database: int, key: bytes) -> None:
        """End the doubt about a key, if there is one."""
        slot = key_slot(key)
        entries = self.doubted.get(slot)
        if entries is not None:
            entries.pop((database, key), 0)
            if not entries:
                del self.doubted[slot]
