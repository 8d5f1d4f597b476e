"""The keys of a database that have changed since the search indexes last looked. So no handler knows of indexes.

Single keys are noted where watches are told. Changes of many keys at once must not cost time for each key: a slot move
notes lists of entries, and a flush or an exchange of the whole table only tells the follower.
"""

from typing import Final, final

from mypy_extensions import mypyc_attr

# So many single keys may wait. A key that changes again meanwhile is indexed only once.
WAITING_KEYS_MAX: Final = 256


@mypyc_attr(allow_interpreted_subclasses=True)
class KeyFollower:
    """Whoever takes the keys from ChangedKeys."""

    def make_room(self) -> None:
        """Take some of the oldest keys. A command is running, so the follower may only read."""
        raise NotImplementedError

    def table_replaced(self) -> None:
        """The database has lost all its keys, and may have others."""
        raise NotImplementedError


@final
class ChangedKeys:
    """The changed keys that begin with one of `prefixes`."""

    def __init__(self, follower: KeyFollower) -> None:
        self.follower: KeyFollower = follower
        self.prefixes: tuple[bytes, ...] = ()
        # The oldest first. False: only the key's expiry time has changed.
        self.keys: dict[bytes, bool] = {}
        # Entries of the table (entries.py), with any prefix, whose slots have come or gone. Nobody changes these lists.
        self.moved: list[list[object]] = []

    def note(self, key: bytes, has_new_value: bool) -> None:
        if not key.startswith(self.prefixes):
            return
        if key not in self.keys:
            # The command may not have finished its change of `key`, so room is made before.
            if len(self.keys) >= WAITING_KEYS_MAX:
                self.follower.make_room()
            self.keys[key] = has_new_value
        elif has_new_value:
            self.keys[key] = True

    def note_replaced_table(self) -> None:
        self.keys, self.moved = {}, []
        self.follower.table_replaced()
