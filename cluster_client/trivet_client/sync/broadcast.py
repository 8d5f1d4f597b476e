# Generated from trivet_client/broadcast.py by generate.py. Do not edit.
"""The typed commands that go to all primaries or to all nodes, and join their replies, as `routes` says.

They are not atomic. If one node fails, the call raises its error, and the other nodes may have run the command.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Generic, Literal

from trivet_client.arguments import Argument, encode_argument
from trivet_client.commands.acl import as_log
from trivet_client.commands.base import Key, Keys, V, Value, flag, flags, flatten, is_ok, listed, option, optional
from trivet_client.commands.connections import ClientType
from trivet_client.commands.conversions import as_str
from trivet_client.commands.times import Duration, to_seconds
from trivet_client.results import SlowCommand
from trivet_wire.addresses import Address
from trivet_wire.reply_parsing import as_dict

FlushMode = Literal["SYNC", "ASYNC"] | None


class BroadcastCommands(ABC, Generic[V]):
    """These commands concern the whole cluster, so a client sends them to several nodes. A pipeline lacks them."""

    @abstractmethod
    def _ask(self, *arguments: Argument) -> Any:
        """Run a command on the nodes of its route, and return the joined reply."""

    @abstractmethod
    def execute_on_primaries(self, *arguments: Argument) -> dict[Address, Any]:
        """Run a command without keys on every primary with slots. Return the replies by address."""

    @abstractmethod
    def execute_on_nodes(self, *arguments: Argument) -> dict[Address, Any]:
        """Run a command without keys on every primary and replica. Return the replies by address."""

    def dbsize(self) -> int:
        """DBSIZE: return the number of keys on all primaries."""
        return int(self._ask("DBSIZE"))

    def keys(self, pattern: Key = "*") -> list[V]:
        """KEYS: return all matching keys of all primaries. Use it for small databases only."""
        return list(self._ask("KEYS", pattern))

    def randomkey(self) -> V | None:
        """RANDOMKEY: return a random key, or None if there are no keys."""
        key: V | None = self._ask("RANDOMKEY")
        return key

    def flushall(self, asynchronous: bool = False) -> None:
        """FLUSHALL: remove the keys of all databases. With `asynchronous`, the nodes free the memory later."""
        self._ask("FLUSHALL", *flag("ASYNC", asynchronous))

    def flushdb(self, asynchronous: bool = False) -> None:
        """FLUSHDB: flushall() for the client's database only."""
        self._ask("FLUSHDB", *flag("ASYNC", asynchronous))

    def cluster_countkeysinslot(self, slot: int) -> int:
        """CLUSTER COUNTKEYSINSLOT: count the slot's keys. While it moves, two primaries have some."""
        return sum(self.execute_on_primaries("CLUSTER", "COUNTKEYSINSLOT", slot).values())

    def cluster_get_keys_in_slot(self, slot: int, num_keys: int) -> list[V]:
        """CLUSTER GETKEYSINSLOT: return up to `num_keys` of the slot's keys."""
        replies = self.execute_on_primaries("CLUSTER", "GETKEYSINSLOT", slot, num_keys)
        return list(dict.fromkeys(key for keys in replies.values() for key in keys))[:num_keys]

    def script_load(self, script: bytes | str) -> str:
        """SCRIPT LOAD: give all primaries a script, and return its hash for evalsha()."""
        return as_str(self._ask("SCRIPT", "LOAD", script))

    def script_exists(self, *hashes: bytes | str) -> list[bool]:
        """SCRIPT EXISTS: return for each hash whether all primaries have its script."""
        return list(map(bool, self._ask("SCRIPT", "EXISTS", *hashes)))

    def script_flush(self, sync_type: FlushMode = None) -> None:
        """SCRIPT FLUSH: make all nodes forget their scripts."""
        self._ask("SCRIPT", "FLUSH", *optional(sync_type))

    def function_load(self, code: bytes | str, replace: bool = False) -> V:
        """FUNCTION LOAD: give all shards a library, and return its name."""
        name: V = self._ask("FUNCTION", "LOAD", *flag("REPLACE", replace), code)
        return name

    def function_delete(self, library: Key) -> None:
        """FUNCTION DELETE: remove a library from all shards."""
        self._ask("FUNCTION", "DELETE", library)

    def function_flush(self, mode: FlushMode = None) -> None:
        """FUNCTION FLUSH: remove all libraries from all shards."""
        self._ask("FUNCTION", "FLUSH", *optional(mode))

    def function_restore(self, payload: bytes, policy: Literal["APPEND", "REPLACE", "FLUSH"] = "APPEND") -> None:
        """FUNCTION RESTORE: give all shards the libraries from function_dump(). APPEND refuses names that exist."""
        self._ask("FUNCTION", "RESTORE", payload, policy)

    def pubsub_channels(self, pattern: Key = "*") -> list[V]:
        """PUBSUB CHANNELS: return the matching channels that have a subscriber on any node."""
        return list(self._ask("PUBSUB", "CHANNELS", pattern))

    def pubsub_shardchannels(self, pattern: Key = "*") -> list[V]:
        """PUBSUB SHARDCHANNELS: pubsub_channels() for shard channels."""
        return list(self._ask("PUBSUB", "SHARDCHANNELS", pattern))

    def pubsub_numsub(self, *channels: Key) -> dict[V, int]:
        """PUBSUB NUMSUB: count each channel's subscribers on all nodes, without those of patterns."""
        return as_dict(self._ask("PUBSUB", "NUMSUB", *channels))

    def pubsub_shardnumsub(self, *channels: Key) -> dict[V, int]:
        """PUBSUB SHARDNUMSUB: pubsub_numsub() for shard channels."""
        return as_dict(self._ask("PUBSUB", "SHARDNUMSUB", *channels))

    def pubsub_numpat(self) -> int:
        """PUBSUB NUMPAT: count the patterns with subscribers. A pattern counts once for each node that has it."""
        return int(self._ask("PUBSUB", "NUMPAT"))

    def acl_setuser(
        self,
        username: Key,
        *rules: Key,
        enabled: bool | None = None,
        nopass: bool = False,
        passwords: Keys = (),
        categories: Keys = (),
        commands: Keys = (),
        keys: Keys = (),
        channels: Keys = (),
        reset: bool = False,
    ) -> None:
        """ACL SETUSER: create or change a user on all nodes. `rules`, such as "%R~cache:*", apply after the options.

        reset                   take all rights and passwords away first
        enabled, nopass         whether the user can log in (None: no change), and whether with any password
        passwords               "+secret" adds one, "-secret" removes it
        categories, commands    such as "+@read" and "-keys"
        keys, channels          the patterns that the user may use
        """
        words = flags(reset=reset, on=enabled is True, off=enabled is False, nopass=nopass)
        words += [_signed(each, b">", b"<") for each in _encoded(passwords)]
        words += [_signed(each.replace(b"@", b""), b"+@", b"-@") for each in _encoded(categories)]
        words += [_signed(each, b"+", b"-") for each in _encoded(commands)]
        words += [each if each.startswith((b"~", b"%")) else b"~" + each for each in _encoded(keys)]
        words += [b"&" + each for each in _encoded(channels)]
        self._ask("ACL", "SETUSER", username, *words, *rules)

    def acl_deluser(self, *usernames: Key) -> int:
        """ACL DELUSER: remove the users from all nodes, and return the most that a node had of them."""
        return int(self._ask("ACL", "DELUSER", *usernames))

    def acl_log(self, count: int | None = None) -> list[dict[str, Any]]:
        """ACL LOG: return the latest refused commands and logins of all nodes, the newest first."""
        return as_log(self._ask("ACL", "LOG", *optional(count)))

    def acl_log_reset(self) -> None:
        """ACL LOG RESET: empty the log of acl_log() on all nodes."""
        self._ask("ACL", "LOG", "RESET")

    def client_kill_filter(
        self,
        *,
        _type: ClientType = None,
        addr: str | None = None,
        laddr: str | None = None,
        user: Key | None = None,
        maxage: Duration | None = None,
    ) -> int:
        """CLIENT KILL: close the connections that match all given filters, on all nodes; return their number.

        `maxage` matches those that are at least so many seconds old. Redis has it since 7.4.
        """
        filters = option("TYPE", _type) + option("ADDR", addr) + option("LADDR", laddr) + option("USER", user)
        filters += option("MAXAGE", None if maxage is None else to_seconds(maxage))
        return int(self._ask("CLIENT", "KILL", *filters))

    def config_set(self, settings: Mapping[str, Value] | str, *more: Value) -> bool:
        """CONFIG SET: change settings of all nodes. Pass a mapping, or names and values in turn."""
        words = flatten(settings) if isinstance(settings, Mapping) else [settings]
        return is_ok(self._ask("CONFIG", "SET", *words, *more))

    def config_resetstat(self) -> None:
        """CONFIG RESETSTAT: set the counters of INFO to 0 on all nodes."""
        self._ask("CONFIG", "RESETSTAT")

    def slowlog_get(self, num: int | None = None) -> list[SlowCommand[V]]:
        """SLOWLOG GET: return the last `num` slow commands of all nodes (default 10, -1: all), the newest first."""
        return [SlowCommand(*each[:6]) for each in self._ask("SLOWLOG", "GET", *optional(num))]

    def slowlog_len(self) -> int:
        """SLOWLOG LEN: count the entries of the slow logs of all nodes."""
        return int(self._ask("SLOWLOG", "LEN"))

    def slowlog_reset(self) -> None:
        """SLOWLOG RESET: empty the slow log of all nodes."""
        self._ask("SLOWLOG", "RESET")

    def lastsave(self) -> datetime:
        """LASTSAVE: return the time since which each primary has saved a snapshot or has started."""
        return datetime.fromtimestamp(self._ask("LASTSAVE"), UTC)

    def save(self) -> None:
        """SAVE: let all primaries write a snapshot. They serve nobody until it is complete."""
        self._ask("SAVE")

    def bgsave(self, schedule: bool = True) -> None:
        """BGSAVE: let all primaries start a snapshot. With `schedule`, it follows a running bgrewriteaof()."""
        self._ask("BGSAVE", *flag("SCHEDULE", schedule))

    def bgrewriteaof(self) -> None:
        """BGREWRITEAOF: let all primaries start to compact their append-only files."""
        self._ask("BGREWRITEAOF")


def _encoded(values: Keys) -> list[bytes]:
    return [encode_argument(each) for each in listed(values)]


def _signed(word: bytes, plus: bytes, minus: bytes) -> bytes:
    """Replace the sign at the start of `word`. The error does not show the word, which may be a password."""
    if not word.startswith((b"+", b"-")):
        raise ValueError("each password, category and command must begin with + or -")
    return (plus if word.startswith(b"+") else minus) + word[1:]
