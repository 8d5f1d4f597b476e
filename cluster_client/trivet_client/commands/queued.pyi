# Generated from trivet_client/commands/ by generate.py. Do not edit.
from abc import ABC, ABCMeta, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from enum import Enum
from typing import Any, Generic, Literal, Unpack, overload

from trivet_client.arguments import Argument
from trivet_client.commands.base import (
    Key,
    Keys,
    Pairs,
    Reply,
    T,
    V,
    Value,
    Values,
)
from trivet_client.commands.bitmaps import BitField, Overflow, RangeUnit
from trivet_client.commands.connections import ClientType
from trivet_client.commands.geo import GeoOrder, GeoQuery, Unit
from trivet_client.commands.indexes import Clause, Parameters, QueryOptions, Row
from trivet_client.commands.json_documents import Documents
from trivet_client.commands.keys import ExpiryCondition
from trivet_client.commands.lists import Side
from trivet_client.commands.sorted_sets import Aggregate, Scored, WeightedKeys
from trivet_client.commands.sorting import SortOrder
from trivet_client.commands.streams import (
    Entries,
    RefPolicy,
)
from trivet_client.commands.times import (
    Duration,
    Instant,
    Timeout,
)
from trivet_client.promise import Promise
from trivet_client.results import (
    ConsumerInfo,
    DeliveredEntry,
    GeoMatch,
    GroupInfo,
    IndexInfo,
    LcsMatches,
    Library,
    PendingEntry,
    PendingSummary,
    Position,
    SearchResult,
    SlowCommand,
    StreamInfo,
    User,
)

class _CommandRunner(ABC, Generic[V], metaclass=ABCMeta):
    """Runs commands: a client or a pipeline."""

    def __init_subclass__(cls, **options: Any) -> None: ...
    @abstractmethod
    def _run(self, convert: Callable[[Reply], T], *arguments: Argument) -> Promise[T]:
        """Run or queue one command. Its result is the reply after `convert`."""

    def _run_scan(
        self, convert: Callable[[Reply], T], command: tuple[Argument, ...], cursor: Argument, *options: Argument
    ) -> Promise[T]:
        """Like _run(), for a step of a scan. A subclass that talks to servers keeps the cursor valid."""

class _AclCommands(_CommandRunner[V], metaclass=ABCMeta):
    """The subcommands of ACL that change nothing."""

    def acl_whoami(self) -> Promise[V]:
        """ACL WHOAMI: return the name of the client's user."""

    def acl_users(self) -> Promise[list[V]]:
        """ACL USERS: return the names of all users."""

    def acl_list(self) -> Promise[list[V]]:
        """ACL LIST: return all users as lines of an ACL file."""

    def acl_getuser(self, username: Key) -> Promise[User[V] | None]:
        """ACL GETUSER: return the user's rights, or None if there is no such user."""

    def acl_cat(self, category: Key | None = None) -> Promise[set[V]]:
        """ACL CAT: return the names of the categories, or the commands in one."""

    def acl_dryrun(self, username: Key, *arguments: Value) -> Promise[V]:
        """ACL DRYRUN: return OK if the user may run the command, else the reason why not."""

    def acl_genpass(self, bits: int | None = None) -> Promise[V]:
        """ACL GENPASS: return a random password in hexadecimal digits, by default of 256 bits."""

    def acl_log(self, count: int | None = None) -> Promise[list[dict[str, Any]]]:
        """ACL LOG: return the latest refused commands and logins, the newest first."""

class _BitmapCommands(_CommandRunner[V], metaclass=ABCMeta):
    """SETBIT and its family. Ranges include both ends, and count bytes unless `mode` is BIT."""

    def getbit(self, key: Key, offset: int) -> Promise[int]:
        """GETBIT: return a bit, 0 beyond the value's end."""

    def setbit(self, key: Key, offset: int, value: int) -> Promise[int]:
        """SETBIT: write a bit (0, 1 or a bool) and return the one that was there."""

    def bitcount(
        self, key: Key, start: int | None = None, end: int | None = None, mode: RangeUnit = None
    ) -> Promise[int]:
        """BITCOUNT: count the ones from `start` to `end`."""

    def bitpos(
        self, key: Key, bit: int, start: int | None = None, end: int | None = None, mode: RangeUnit = None
    ) -> Promise[int]:
        """BITPOS: return the offset of the first `bit` from `start` to `end`, or -1.

        Without `end` and `mode`, the value counts as followed by zeros.
        """

    def bitop(self, operation: str, dest: Key, *keys: Key) -> Promise[int]:
        """BITOP: replace `dest` by the AND, OR, XOR or NOT of the values; return its length in bytes.

        Trivet and Redis 8.2 also have DIFF, DIFF1, ANDOR and ONE.
        """

    def bitfield(self, key: Key, default_overflow: Overflow | None = None) -> BitField[Promise[list[int | None]]]:
        """BITFIELD: read and write integers in a value, as in `bitfield(key).incrby("u8", 0, 1).execute()`."""

    def bitfield_ro(
        self, key: Key, encoding: str, offset: int | str, items: Iterable[tuple[str, int | str]] = ()
    ) -> Promise[list[int]]:
        """BITFIELD_RO: read an integer as in BitField.get(), and one more for each encoding and offset in `items`."""

class _ClusterCommands(_CommandRunner[V], metaclass=ABCMeta):
    """The subcommands of CLUSTER that change nothing."""

    def cluster_info(self) -> Promise[dict[str, str]]:
        """CLUSTER INFO: return the state of the cluster as one node sees it."""

    def cluster_myid(self) -> Promise[V]:
        """CLUSTER MYID: return the ID of the node that was asked."""

    def cluster_keyslot(self, key: Key) -> Promise[int]:
        """CLUSTER KEYSLOT: return the key's slot."""

    def cluster_shards(self) -> Promise[list[dict[str, Any]]]:
        """CLUSTER SHARDS: return for each shard its `slots` as pairs of first and last, and its `nodes` as dicts."""

class _ConnectionCommands(_CommandRunner[V], metaclass=ABCMeta):
    """The subcommands of CLIENT that change nothing."""

    def client_id(self) -> Promise[int]:
        """CLIENT ID: return the node's number for the connection that carried this command."""

    def client_getname(self) -> Promise[V | None]:
        """CLIENT GETNAME: return the name from the option `client_name`."""

    def client_info(self) -> Promise[dict[str, str]]:
        """CLIENT INFO: describe the connection that carried this command."""

    def client_list(self, _type: ClientType = None, client_id: Values = ()) -> Promise[list[dict[str, str]]]:
        """CLIENT LIST: describe the node's connections: all, those of a type, or those with certain IDs."""

class _FieldExpiryCommands(_CommandRunner[V], metaclass=ABCMeta):
    """HEXPIRE and its family. Results have a number for each field, which is -2 if there is no such field."""

    def hexpire(
        self,
        key: Key,
        seconds: Duration,
        *fields: Value,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Promise[list[int]]:
        """HEXPIRE: expire the fields after `seconds`, under the conditions of expire().

        Return for each field 1 (the time is set), 0 (a condition does not hold), 2 (deleted now) or -2 (no such field).
        """

    def hpexpire(
        self,
        key: Key,
        milliseconds: Duration,
        *fields: Value,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Promise[list[int]]:
        """HPEXPIRE: expire the fields after `milliseconds`; see hexpire()."""

    def hexpireat(
        self,
        key: Key,
        unix_s: Instant,
        *fields: Value,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Promise[list[int]]:
        """HEXPIREAT: expire the fields at the Unix time `unix_s`; see hexpire()."""

    def hpexpireat(
        self,
        key: Key,
        unix_ms: Instant,
        *fields: Value,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Promise[list[int]]:
        """HPEXPIREAT: expire the fields at the Unix time `unix_ms`; see hexpire()."""

    def httl(self, key: Key, *fields: Value) -> Promise[list[int]]:
        """HTTL: return how many seconds each field has to live; -1: forever."""

    def hpttl(self, key: Key, *fields: Value) -> Promise[list[int]]:
        """HPTTL: return how many milliseconds each field has to live; -1: forever."""

    def hexpiretime(self, key: Key, *fields: Value) -> Promise[list[int]]:
        """HEXPIRETIME: return the Unix time in seconds when each field expires; -1: never."""

    def hpexpiretime(self, key: Key, *fields: Value) -> Promise[list[int]]:
        """HPEXPIRETIME: return the Unix time in ms when each field expires; -1: never."""

    def hpersist(self, key: Key, *fields: Value) -> Promise[list[int]]:
        """HPERSIST: remove the fields' expiry times; return 1 for a field that had one, else -1."""

    def hgetex(
        self,
        key: Key,
        *fields: Value,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Instant | None = None,
        pxat: Instant | None = None,
        persist: bool = False,
    ) -> Promise[list[V | None]]:
        """HGETEX: return the values and give the fields a new expiry, as in set(), or none with `persist`."""

    def hsetex(
        self,
        key: Key,
        field: Value | None = None,
        value: Value | None = None,
        mapping: Pairs | None = None,
        items: Iterable[Value] | None = None,
        *,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Instant | None = None,
        pxat: Instant | None = None,
        keepttl: bool = False,
        data_persist_option: Literal["FNX", "FXX"] | Enum | None = None,
        nx: bool = False,
        xx: bool = False,
    ) -> Promise[bool]:
        """HSETEX: store fields as in hset(), with an expiry as in set(); return whether they were stored.

        With FNX none of the fields may exist, and with FXX all must. `nx` and `xx` ask the same of the key (Valkey).
        """

class _GeoCommands(_CommandRunner[V], metaclass=ABCMeta):
    """GEOADD, GEOSEARCH and their family."""

    def geoadd(
        self,
        key: Key,
        values: Iterable[Value | tuple[float, float, Value]],
        *,
        nx: bool = False,
        xx: bool = False,
        ch: bool = False,
    ) -> Promise[int]:
        """GEOADD: store places as zadd() does. `values` has longitude, latitude and member in turn, or such triples."""

    def geodist(self, key: Key, place1: Value, place2: Value, unit: Unit = "m") -> Promise[float | None]:
        """GEODIST: return how far two members are apart, or None if one is missing."""

    def geohash(self, key: Key, *members: Value) -> Promise[list[V | None]]:
        """GEOHASH: return the members' geohashes, None for missing ones."""

    def geopos(self, key: Key, *members: Value) -> Promise[list[Position | None]]:
        """GEOPOS: return the members' positions, None for missing ones."""

    @overload
    def geosearch(
        self,
        key: Key,
        *,
        withdist: Literal[False] = False,
        withhash: Literal[False] = False,
        withcoord: Literal[False] = False,
        **query: Unpack[GeoQuery],
    ) -> Promise[list[V]]:
        """GEOSEARCH: return the members in an area.

        member, or longitude and latitude    its centre
        radius, or width and height          its size in `unit`, by default metres
        sort                                 ASC puts the nearest member first
        count, any                           return so many members: the nearest, or with `any` the first found
        withdist, withhash, withcoord        return a GeoMatch with these parts for each member
        """

    @overload
    def geosearch(
        self,
        key: Key,
        *,
        withdist: Literal[True],
        withhash: bool = False,
        withcoord: bool = False,
        **query: Unpack[GeoQuery],
    ) -> Promise[list[GeoMatch[V]]]: ...
    @overload
    def geosearch(
        self,
        key: Key,
        *,
        withdist: bool = False,
        withhash: Literal[True],
        withcoord: bool = False,
        **query: Unpack[GeoQuery],
    ) -> Promise[list[GeoMatch[V]]]: ...
    @overload
    def geosearch(
        self,
        key: Key,
        *,
        withdist: bool = False,
        withhash: bool = False,
        withcoord: Literal[True],
        **query: Unpack[GeoQuery],
    ) -> Promise[list[GeoMatch[V]]]: ...
    @overload
    def geosearch(
        self,
        key: Key,
        *,
        withdist: bool = False,
        withhash: bool = False,
        withcoord: bool = False,
        **query: Unpack[GeoQuery],
    ) -> Promise[list[V] | list[GeoMatch[V]]]: ...
    def geosearchstore(
        self, dest: Key, key: Key, *, storedist: bool = False, **query: Unpack[GeoQuery]
    ) -> Promise[int]:
        """GEOSEARCHSTORE: replace `dest` by the result of geosearch() and return its size.

        With `storedist`, the scores are distances instead of positions.
        """

    @overload
    def georadius(
        self,
        key: Key,
        longitude: float,
        latitude: float,
        radius: float,
        unit: Unit = "m",
        *,
        withdist: Literal[False] = False,
        withhash: Literal[False] = False,
        withcoord: Literal[False] = False,
        **order: Unpack[GeoOrder],
    ) -> Promise[list[V]]:
        """geosearch() in a circle around a position. geosearchstore() stores such a result."""

    @overload
    def georadius(
        self,
        key: Key,
        longitude: float,
        latitude: float,
        radius: float,
        unit: Unit = "m",
        *,
        withdist: Literal[True],
        withhash: bool = False,
        withcoord: bool = False,
        **order: Unpack[GeoOrder],
    ) -> Promise[list[GeoMatch[V]]]: ...
    @overload
    def georadius(
        self,
        key: Key,
        longitude: float,
        latitude: float,
        radius: float,
        unit: Unit = "m",
        *,
        withdist: bool = False,
        withhash: Literal[True],
        withcoord: bool = False,
        **order: Unpack[GeoOrder],
    ) -> Promise[list[GeoMatch[V]]]: ...
    @overload
    def georadius(
        self,
        key: Key,
        longitude: float,
        latitude: float,
        radius: float,
        unit: Unit = "m",
        *,
        withdist: bool = False,
        withhash: bool = False,
        withcoord: Literal[True],
        **order: Unpack[GeoOrder],
    ) -> Promise[list[GeoMatch[V]]]: ...
    @overload
    def georadius(
        self,
        key: Key,
        longitude: float,
        latitude: float,
        radius: float,
        unit: Unit = "m",
        *,
        withdist: bool = False,
        withhash: bool = False,
        withcoord: bool = False,
        **order: Unpack[GeoOrder],
    ) -> Promise[list[V] | list[GeoMatch[V]]]: ...
    @overload
    def georadiusbymember(
        self,
        key: Key,
        member: Value,
        radius: float,
        unit: Unit = "m",
        *,
        withdist: Literal[False] = False,
        withhash: Literal[False] = False,
        withcoord: Literal[False] = False,
        **order: Unpack[GeoOrder],
    ) -> Promise[list[V]]:
        """geosearch() in a circle around a member. geosearchstore() stores such a result."""

    @overload
    def georadiusbymember(
        self,
        key: Key,
        member: Value,
        radius: float,
        unit: Unit = "m",
        *,
        withdist: Literal[True],
        withhash: bool = False,
        withcoord: bool = False,
        **order: Unpack[GeoOrder],
    ) -> Promise[list[GeoMatch[V]]]: ...
    @overload
    def georadiusbymember(
        self,
        key: Key,
        member: Value,
        radius: float,
        unit: Unit = "m",
        *,
        withdist: bool = False,
        withhash: Literal[True],
        withcoord: bool = False,
        **order: Unpack[GeoOrder],
    ) -> Promise[list[GeoMatch[V]]]: ...
    @overload
    def georadiusbymember(
        self,
        key: Key,
        member: Value,
        radius: float,
        unit: Unit = "m",
        *,
        withdist: bool = False,
        withhash: bool = False,
        withcoord: Literal[True],
        **order: Unpack[GeoOrder],
    ) -> Promise[list[GeoMatch[V]]]: ...
    @overload
    def georadiusbymember(
        self,
        key: Key,
        member: Value,
        radius: float,
        unit: Unit = "m",
        *,
        withdist: bool = False,
        withhash: bool = False,
        withcoord: bool = False,
        **order: Unpack[GeoOrder],
    ) -> Promise[list[V] | list[GeoMatch[V]]]: ...

class _HashCommands(_CommandRunner[V], metaclass=ABCMeta):
    """HGET, HSET and their family."""

    def hget(self, key: Key, field: Value) -> Promise[V | None]:
        """HGET: return the field's value, or None if there is no such field."""

    def hmget(self, key: Key, fields: Values, *more: Value) -> Promise[list[V | None]]:
        """HMGET: return the values in the order of the fields, None for missing ones."""

    def hgetall(self, key: Key) -> Promise[dict[V, V]]:
        """HGETALL: return all fields with their values."""

    def hset(
        self,
        key: Key,
        field: Value | None = None,
        value: Value | None = None,
        mapping: Pairs | None = None,
        items: Iterable[Value] | None = None,
    ) -> Promise[int]:
        """HSET: store a field, a `mapping`, or fields and values in turn (`items`); return how many fields are new."""

    def hmset(self, key: Key, mapping: Pairs) -> Promise[bool]:
        """HMSET: store the fields."""

    def hsetnx(self, key: Key, field: Value, value: Value) -> Promise[bool]:
        """HSETNX: store `value` if there is no such field; return whether it was stored."""

    def hdel(self, key: Key, *fields: Value) -> Promise[int]:
        """HDEL: remove the fields and return how many there were."""

    def hgetdel(self, key: Key, *fields: Value) -> Promise[list[V | None]]:
        """HGETDEL: remove the fields and return their values. Redis has it since 8.0."""

    def hexists(self, key: Key, field: Value) -> Promise[bool]:
        """HEXISTS: return whether the hash has the field."""

    def hlen(self, key: Key) -> Promise[int]:
        """HLEN: count the fields."""

    def hstrlen(self, key: Key, field: Value) -> Promise[int]:
        """HSTRLEN: return the value's length in bytes, 0 if there is no such field."""

    def hkeys(self, key: Key) -> Promise[list[V]]:
        """HKEYS: return all fields, without their values."""

    def hvals(self, key: Key) -> Promise[list[V]]:
        """HVALS: return the values of all fields."""

    def hincrby(self, key: Key, field: Value, amount: int = 1) -> Promise[int]:
        """HINCRBY: add `amount` and return the sum."""

    def hincrbyfloat(self, key: Key, field: Value, amount: float = 1.0) -> Promise[float]:
        """HINCRBYFLOAT: add `amount` and return the sum."""

    @overload
    def hrandfield(self, key: Key, count: None = None) -> Promise[V | None]:
        """HRANDFIELD: return a random field, or up to `count` different ones. A negative count allows repeats."""

    @overload
    def hrandfield(self, key: Key, count: int, withvalues: Literal[False] = False) -> Promise[list[V]]: ...
    @overload
    def hrandfield(self, key: Key, count: int, withvalues: Literal[True]) -> Promise[list[tuple[V, V]]]: ...
    @overload
    def hrandfield(self, key: Key, count: int, withvalues: bool) -> Promise[list[V] | list[tuple[V, V]]]: ...
    @overload
    def hscan(
        self,
        key: Key,
        cursor: int = 0,
        match: Key | None = None,
        count: int | None = None,
        *,
        no_values: Literal[False] = False,
    ) -> Promise[tuple[int, dict[V, V]]]:
        """HSCAN: return the next cursor, which is 0 at the end, and some fields. See also hscan_iter().

        `no_values` leaves their values out. Redis has that since 7.4.
        """

    @overload
    def hscan(
        self, key: Key, cursor: int = 0, match: Key | None = None, count: int | None = None, *, no_values: Literal[True]
    ) -> Promise[tuple[int, list[V]]]: ...

class _HyperLogLogCommands(_CommandRunner[V], metaclass=ABCMeta):
    """PFADD and its family. Several keys in one command must share a slot."""

    def pfadd(self, key: Key, *values: Value) -> Promise[bool]:
        """PFADD: count the values in; return whether that changed the key."""

    def pfcount(self, *keys: Key) -> Promise[int]:
        """PFCOUNT: estimate how many different values the keys have seen together."""

    def pfmerge(self, dest: Key, *sources: Key) -> Promise[bool]:
        """PFMERGE: add to `dest` what the sources have seen."""

class _SearchCommands(_CommandRunner[V], metaclass=ABCMeta):
    """FT.CREATE and its family. `index` is the name of an index, or an alias."""

    def ft_create(
        self,
        index: Key,
        *fields: Clause,
        on: Literal["HASH", "JSON"] = "HASH",
        prefix: Keys = (),
        language: str | None = None,
        stop_words: Values | None = None,
        score: float | None = None,
        score_field: str | None = None,
    ) -> Promise[bool]:
        """FT.CREATE: index the hashes or documents whose keys begin with a `prefix`, or all of them."""

    def ft_alter(self, index: Key, *fields: Clause) -> Promise[bool]:
        """FT.ALTER: add fields to an index."""

    def ft_dropindex(self, index: Key, *, delete_documents: bool = False) -> Promise[bool]:
        """FT.DROPINDEX: remove an index, and with `delete_documents` also its keys."""

    def ft_list(self) -> Promise[list[V]]:
        """FT._LIST: return the names of all indexes, sorted."""

    def ft_info(self, index: Key) -> Promise[IndexInfo[V]]:
        """FT.INFO: return the definition and the size of an index."""

    def ft_aliasadd(self, alias: Key, index: Key) -> Promise[bool]:
        """FT.ALIASADD: give an index a further name."""

    def ft_aliasupdate(self, alias: Key, index: Key) -> Promise[bool]:
        """FT.ALIASUPDATE: let an alias, which need not exist, name this index."""

    def ft_aliasdel(self, alias: Key) -> Promise[bool]:
        """FT.ALIASDEL: remove an alias."""

    def ft_tagvals(self, index: Key, field: str) -> Promise[set[V]]:
        """FT.TAGVALS: return all tags of a field."""

    def ft_search(
        self,
        index: Key,
        query: str = "*",
        *,
        fields: Values | Mapping[str, str] | None = None,
        with_scores: bool = False,
        sort_by: str | None = None,
        desc: bool = False,
        offset: int = 0,
        count: int = 10,
        in_keys: Keys | None = None,
        in_fields: Values | None = None,
        language: str | None = None,
        **options: Unpack[QueryOptions],
    ) -> Promise[SearchResult[V]]:
        """FT.SEARCH: return the number of matches, and `count` documents with their `fields`, by default all.

        A mapping gives fields or paths other names. The vector in a hash is no text, so with decode_responses leave it
        out of `fields`, or search with `client.as_bytes()`.
        """

    def ft_aggregate(
        self, index: Key, query: str, *steps: Clause, **options: Unpack[QueryOptions]
    ) -> Promise[list[Row]]:
        """FT.AGGREGATE: pass the matches through the steps, and return all rows. See also ft_aggregate_iter()."""

    def ft_hybrid(
        self,
        index: Key,
        query: str,
        field: str,
        vector: bytes | Iterable[float],
        *steps: Clause,
        nearest: int = 10,
        radius: float | None = None,
        vector_filter: str | None = None,
        window: int = 20,
        weights: tuple[float, float] | None = None,
        scorer: str | None = None,
        params: Parameters | None = None,
        timeout: Duration | None = None,
    ) -> Promise[list[Row]]:
        """FT.HYBRID: rank documents by `query` and by their vector in `field`, and fuse the first `window` of each.

        The second ranking has the `nearest` vectors that match `vector_filter`, or those within `radius`. Their ranks
        decide, or with `weights` the weighted sum of the two scores. The best rows come first: 10 without a Limit. A
        row has `__key` and `__score`, or what the steps load. `timeout` is in milliseconds.
        """

class _JsonCommands(_CommandRunner[V], metaclass=ABCMeta):
    """JSON.SET and its family. A value is anything that `json.dumps()` accepts, except NaN and infinity."""

    def json_set(self, key: Key, path: str, value: Any, *, nx: bool = False, xx: bool = False) -> Promise[bool]:
        """JSON.SET: store a value at the path, which is `$` for the whole document; return whether it was stored."""

    def json_merge(self, key: Key, path: str, patch: Any) -> Promise[bool]:
        """JSON.MERGE: merge a patch into each match. A member whose new value is None is deleted."""

    def json_mset(self, documents: Documents) -> Promise[bool]:
        """JSON.MSET: store several values atomically. The keys must share a slot."""

    @overload
    def json_get(self, key: Key, /) -> Promise[Any]:
        """JSON.GET: return the document, the matches of one path, or those of several by path; None without the key."""

    @overload
    def json_get(self, key: Key, path: str, /) -> Promise[list[Any] | None]: ...
    @overload
    def json_get(self, key: Key, path: str, other: str, /, *paths: str) -> Promise[dict[str, list[Any]] | None]: ...
    def json_mget(self, keys: Keys, path: str | None = None) -> Promise[list[Any]]:
        """JSON.MGET: return for each key its document, or the matches of `path`; None for a key without a document."""

    def json_del(self, key: Key, path: str = "$") -> Promise[int]:
        """JSON.DEL: delete the matches, and return their number."""

    def json_clear(self, key: Key, path: str = "$") -> Promise[int]:
        """JSON.CLEAR: empty arrays and objects, and set numbers to 0; return how many have changed."""

    def json_type(self, key: Key, path: str = "$") -> Promise[list[str]]:
        """JSON.TYPE: return the type of each match, such as `object` or `integer`."""

    def json_toggle(self, key: Key, path: str) -> Promise[list[bool | None]]:
        """JSON.TOGGLE: invert booleans, and return their new values."""

    def json_numincrby(self, key: Key, path: str, amount: float) -> Promise[list[float | None]]:
        """JSON.NUMINCRBY: add to numbers, and return their new values. The sum of two integers is an int."""

    def json_nummultby(self, key: Key, path: str, factor: float) -> Promise[list[float | None]]:
        """JSON.NUMMULTBY: multiply numbers, and return their new values."""

    def json_strappend(self, key: Key, path: str, text: str) -> Promise[list[int | None]]:
        """JSON.STRAPPEND: append to strings, and return their new lengths."""

    def json_strlen(self, key: Key, path: str = "$") -> Promise[list[int | None]]:
        """JSON.STRLEN: return the lengths of strings."""

    def json_arrappend(self, key: Key, path: str, *values: Any) -> Promise[list[int | None]]:
        """JSON.ARRAPPEND: append to arrays, and return their new lengths."""

    def json_arrinsert(self, key: Key, path: str, index: int, *values: Any) -> Promise[list[int | None]]:
        """JSON.ARRINSERT: insert into arrays before `index`, and return their new lengths."""

    def json_arrindex(
        self, key: Key, path: str, value: Any, start: int = 0, stop: int = 0
    ) -> Promise[list[int | None]]:
        """JSON.ARRINDEX: return the first position of a value in arrays, or -1. A `stop` of 0 means the end."""

    def json_arrlen(self, key: Key, path: str = "$") -> Promise[list[int | None]]:
        """JSON.ARRLEN: return the lengths of arrays."""

    def json_arrpop(self, key: Key, path: str = "$", index: int = -1) -> Promise[list[Any]]:
        """JSON.ARRPOP: remove an element from arrays, and return it; None for an empty array."""

    def json_arrtrim(self, key: Key, path: str, first: int, last: int) -> Promise[list[int | None]]:
        """JSON.ARRTRIM: keep only the elements from `first` to `last` of arrays, and return their new lengths."""

    def json_objkeys(self, key: Key, path: str = "$") -> Promise[list[list[str] | None]]:
        """JSON.OBJKEYS: return the names of the members of objects."""

    def json_objlen(self, key: Key, path: str = "$") -> Promise[list[int | None]]:
        """JSON.OBJLEN: return the numbers of members of objects."""

class _KeyCommands(_CommandRunner[V], metaclass=ABCMeta):
    """DEL, EXPIRE and their family. Several keys in one command must share a slot; see the `_nonatomic` methods."""

    def delete(self, *keys: Key) -> Promise[int]:
        """DEL: remove the keys and return how many there were."""

    def unlink(self, *keys: Key) -> Promise[int]:
        """UNLINK: remove the keys, freeing their memory later, and return how many there were."""

    def exists(self, *keys: Key) -> Promise[int]:
        """EXISTS: return how many of the keys exist; one named twice counts twice."""

    def touch(self, *keys: Key) -> Promise[int]:
        """TOUCH: mark the keys as used now and return how many exist."""

    def type(self, key: Key) -> Promise[V]:
        """TYPE: return the type of the value, `none` if there is no such key."""

    def rename(self, key: Key, new_key: Key) -> Promise[bool]:
        """RENAME: move the value to `new_key`, and replace the value there."""

    def renamenx(self, key: Key, new_key: Key) -> Promise[bool]:
        """RENAMENX: move the value to `new_key` if that does not exist; return whether it was moved."""

    def copy(
        self, source: Key, destination: Key, destination_db: int | None = None, replace: bool = False
    ) -> Promise[bool]:
        """COPY: copy the value to `destination`; return whether it was copied."""

    def expire(
        self,
        key: Key,
        seconds: Duration,
        condition: ExpiryCondition = None,
        *,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Promise[bool]:
        """EXPIRE: expire the key after `seconds`; return whether the time was set.

        nx, xx       only if the key has no expiry time, or only if it has one
        gt, lt       only if the new time is later, or only if it is earlier
        condition    one of these four as a word
        """

    def pexpire(
        self,
        key: Key,
        milliseconds: Duration,
        condition: ExpiryCondition = None,
        *,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Promise[bool]:
        """PEXPIRE: expire the key after `milliseconds`; see expire()."""

    def expireat(
        self,
        key: Key,
        unix_s: Instant,
        condition: ExpiryCondition = None,
        *,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Promise[bool]:
        """EXPIREAT: expire the key at the Unix time `unix_s`; see expire()."""

    def pexpireat(
        self,
        key: Key,
        unix_ms: Instant,
        condition: ExpiryCondition = None,
        *,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Promise[bool]:
        """PEXPIREAT: expire the key at the Unix time `unix_ms`; see expire()."""

    def ttl(self, key: Key) -> Promise[int]:
        """TTL: return how many seconds the key has to live; -1: forever, -2: there is no such key."""

    def pttl(self, key: Key) -> Promise[int]:
        """PTTL: return how many milliseconds the key has to live; -1: forever, -2: there is no such key."""

    def expiretime(self, key: Key) -> Promise[int]:
        """EXPIRETIME: return the Unix time in seconds when the key expires; -1: never, -2: there is no such key."""

    def pexpiretime(self, key: Key) -> Promise[int]:
        """PEXPIRETIME: return the Unix time in ms when the key expires; -1: never, -2: there is no such key."""

    def persist(self, key: Key) -> Promise[bool]:
        """PERSIST: remove the key's expiry time; return whether it had one."""

    def object_encoding(self, key: Key) -> Promise[V | None]:
        """OBJECT ENCODING: return the encoding of the value in the server's memory."""

    def object_idletime(self, key: Key) -> Promise[int | None]:
        """OBJECT IDLETIME: return for how many seconds the key has not been used."""

    def object_freq(self, key: Key) -> Promise[int | None]:
        """OBJECT FREQ: return the key's access counter, under an LFU eviction policy."""

    def object_refcount(self, key: Key) -> Promise[int | None]:
        """OBJECT REFCOUNT: return how many references the value has."""

    def memory_usage(self, key: Key, samples: int | None = None) -> Promise[int | None]:
        """MEMORY USAGE: estimate the bytes that the key takes, from `samples` of its elements (0: all)."""

    def move(self, key: Key, db: int) -> Promise[bool]:
        """MOVE: move the key to the database `db` if it does not exist there; return whether it was moved."""

    def dump(self, key: Key) -> Promise[bytes | None]:
        """DUMP: return the value for restore(), as bytes even with decode_responses."""

    def restore(
        self,
        key: Key,
        ttl: Duration | Instant,
        value: bytes | bytearray | memoryview,
        replace: bool = False,
        *,
        absttl: bool = False,
        idletime: Duration | None = None,
        frequency: int | None = None,
    ) -> Promise[bool]:
        """RESTORE: store a value from dump() for `ttl` milliseconds (0: forever), or until a datetime.

        absttl                 a number in `ttl` is a Unix time in milliseconds
        idletime, frequency    the results of object_idletime() and object_freq()
        """

class _ListCommands(_CommandRunner[V], metaclass=ABCMeta):
    """LPUSH, LPOP and their family. Index 0 is the left end, -1 the right end. A timeout of 0 means forever."""

    def lpush(self, key: Key, *values: Value) -> Promise[int]:
        """LPUSH: add the values on the left, one after the other, and return the new length."""

    def rpush(self, key: Key, *values: Value) -> Promise[int]:
        """RPUSH: add the values on the right and return the new length."""

    def lpushx(self, key: Key, *values: Value) -> Promise[int]:
        """LPUSHX: lpush() if the list exists; else return 0."""

    def rpushx(self, key: Key, *values: Value) -> Promise[int]:
        """RPUSHX: rpush() if the list exists; else return 0."""

    @overload
    def lpop(self, key: Key, count: None = None) -> Promise[V | None]:
        """LPOP: take a value from the left, or up to `count` values. Return None if there is no such key."""

    @overload
    def lpop(self, key: Key, count: int) -> Promise[list[V] | None]: ...
    @overload
    def rpop(self, key: Key, count: None = None) -> Promise[V | None]:
        """RPOP: take a value from the right, or up to `count` values. Return None if there is no such key."""

    @overload
    def rpop(self, key: Key, count: int) -> Promise[list[V] | None]: ...
    def blpop(self, keys: Keys, timeout: Timeout = 0) -> Promise[tuple[V, V] | None]:
        """BLPOP: wait for a value on the left of any list; return key and value, or None after `timeout` seconds."""

    def brpop(self, keys: Keys, timeout: Timeout = 0) -> Promise[tuple[V, V] | None]:
        """BRPOP: wait for a value on the right of any list; return key and value, or None after `timeout` seconds."""

    def lmpop(
        self, num_keys: int, *keys: Key, direction: Side, count: int | None = None
    ) -> Promise[tuple[V, list[V]] | None]:
        """LMPOP: take a value, or up to `count`, from the first list that exists; return its key and the values."""

    def blmpop(
        self, timeout: Timeout, numkeys: int, *keys: Key, direction: Side, count: int | None = None
    ) -> Promise[tuple[V, list[V]] | None]:
        """BLMPOP: lmpop() that waits up to `timeout` seconds for a value."""

    def lmove(self, source: Key, destination: Key, src: Side = "LEFT", dest: Side = "RIGHT") -> Promise[V | None]:
        """LMOVE: move a value from the side `src` of one list to the side `dest` of another, and return it."""

    def blmove(
        self, source: Key, destination: Key, timeout: Timeout, src: Side = "LEFT", dest: Side = "RIGHT"
    ) -> Promise[V | None]:
        """BLMOVE: lmove() that waits up to `timeout` seconds for a value."""

    def lmovem(
        self,
        source: Key,
        destination: Key,
        src: Side = "LEFT",
        dest: Side = "RIGHT",
        *,
        count: int | None = None,
        mode: Literal["COUNT", "EXACTLY"] | None = None,
        ordering: Literal["OBO", "BULK"] | None = None,
    ) -> Promise[list[V] | None]:
        """LMOVEM: lmove() for up to `count` values. Return them in their new order, or None if none has moved.

        With the mode "EXACTLY", none moves unless there are `count`. A `count` needs an `ordering`: "BULK" keeps the
        order of the values, and "OBO" pushes them one by one.
        """

    def blmovem(
        self,
        source: Key,
        destination: Key,
        timeout: Timeout,
        src: Side = "LEFT",
        dest: Side = "RIGHT",
        *,
        count: int | None = None,
        mode: Literal["COUNT", "EXACTLY"] | None = None,
        ordering: Literal["OBO", "BULK"] | None = None,
    ) -> Promise[list[V] | None]:
        """BLMOVEM: lmovem() that waits up to `timeout` seconds for a value, or with "EXACTLY" for `count` values."""

    def rpoplpush(self, source: Key, destination: Key) -> Promise[V | None]:
        """RPOPLPUSH: lmove() from the right to the left."""

    def brpoplpush(self, source: Key, destination: Key, timeout: Timeout = 0) -> Promise[V | None]:
        """BRPOPLPUSH: blmove() from the right to the left."""

    def llen(self, key: Key) -> Promise[int]:
        """LLEN: count the values."""

    def lindex(self, key: Key, index: int) -> Promise[V | None]:
        """LINDEX: return the value at `index`, or None if the list is too short."""

    def lrange(self, key: Key, start: int, end: int) -> Promise[list[V]]:
        """LRANGE: return the values from `start` to `end`, both included."""

    @overload
    def lpos(
        self, key: Key, value: Value, rank: int | None = None, *, count: None = None, maxlen: int | None = None
    ) -> Promise[int | None]:
        """LPOS: return the index of `value`, or up to `count` indices (0: all).

        `rank` says which match comes first; -1 searches from the right. At most `maxlen` values are compared.
        """

    @overload
    def lpos(
        self, key: Key, value: Value, rank: int | None = None, *, count: int, maxlen: int | None = None
    ) -> Promise[list[int]]: ...
    def lset(self, key: Key, index: int, value: Value) -> Promise[bool]:
        """LSET: replace the value at `index`."""

    def linsert(
        self, key: Key, where: Literal["BEFORE", "AFTER", "before", "after"], refvalue: Value, value: Value
    ) -> Promise[int]:
        """LINSERT: put `value` beside the first `refvalue`; return the new length, or -1 if that is not in the list."""

    def lrem(self, key: Key, count: int, value: Value) -> Promise[int]:
        """LREM: remove `value` up to `count` times (0: everywhere; negative: from the right); return how often."""

    def ltrim(self, key: Key, start: int, end: int) -> Promise[bool]:
        """LTRIM: keep only the values from `start` to `end`, both included."""

class _ScriptingCommands(_CommandRunner[V], metaclass=ABCMeta):
    """EVAL, FCALL and their family. The first `numkeys` further arguments are keys, which must share a slot."""

    def eval(self, script: bytes | str, numkeys: int, *keys_and_args: Value) -> Promise[Any]:
        """EVAL: run a script and return its reply."""

    def eval_ro(self, script: bytes | str, numkeys: int, *keys_and_args: Value) -> Promise[Any]:
        """EVAL_RO: eval() for a script that only reads."""

    def evalsha(self, sha: bytes | str, numkeys: int, *keys_and_args: Value) -> Promise[Any]:
        """EVALSHA: run a script by the hash from script_load(). Raises NoScriptError for an unknown one.

        If this client has loaded the script, it sends the source to a node that lacks it.
        """

    def evalsha_ro(self, sha: bytes | str, numkeys: int, *keys_and_args: Value) -> Promise[Any]:
        """EVALSHA_RO: evalsha() for a script that only reads."""

    def fcall(self, function: Key, numkeys: int, *keys_and_args: Value) -> Promise[Any]:
        """FCALL: run a function from function_load() and return its reply."""

    def fcall_ro(self, function: Key, numkeys: int, *keys_and_args: Value) -> Promise[Any]:
        """FCALL_RO: fcall() for a function with the flag `no-writes`."""

    def function_list(self, library: Key = "*", withcode: bool = False) -> Promise[list[Library[V]]]:
        """FUNCTION LIST: return the libraries whose names match the pattern `library`."""

    def function_dump(self) -> Promise[bytes]:
        """FUNCTION DUMP: return all libraries for function_restore(), as bytes even with decode_responses."""

class _ServerCommands(_CommandRunner[V], metaclass=ABCMeta):
    """PING, INFO, CONFIG and others without keys."""

    def ping(self, message: Value | None = None) -> Promise[V]:
        """PING: return PONG, or the message."""

    def echo(self, message: Value) -> Promise[V]:
        """ECHO: return the message."""

    def time(self) -> Promise[tuple[int, int]]:
        """TIME: return the server's Unix time, in seconds and microseconds of the second."""

    def info(self, section: str | None = None, *more: str) -> Promise[dict[str, str]]:
        """INFO: return the fields of some sections or of the default ones."""

    def config_get(self, pattern: str = "*", *more: str) -> Promise[dict[V, V]]:
        """CONFIG GET: return the settings whose names match a pattern, of one node."""

    def config_set(self, settings: Mapping[str, Value] | str, *more: Value) -> Promise[bool]:
        """CONFIG SET: change settings of one node. Pass a mapping, or names and values in turn."""

    def publish(self, channel: Key, message: Value) -> Promise[int]:
        """PUBLISH: send a message; return how many clients of the node that was asked received it."""

    def spublish(self, shard_channel: Key, message: Value) -> Promise[int]:
        """SPUBLISH: publish() within the shard that has the channel's slot."""

    def lastsave(self) -> Promise[datetime]:
        """LASTSAVE: return when the node last saved a snapshot, or else when it started."""

    def role(self) -> Promise[list[Any]]:
        """ROLE: return `master` or `slave`, followed by the node's state of replication."""

    def swapdb(self, first: int, second: int) -> Promise[bool]:
        """SWAPDB: exchange the keys of two databases, outside cluster mode."""

    def slowlog_get(self, num: int | None = None) -> Promise[list[SlowCommand[V]]]:
        """SLOWLOG GET: return the node's last `num` slow commands (default 10, -1: all), the newest first."""

    def slowlog_len(self) -> Promise[int]:
        """SLOWLOG LEN: count the entries of the node's slow log."""

    def command_count(self) -> Promise[int]:
        """COMMAND COUNT: return how many commands the node knows."""

    def command_getkeys(self, *arguments: Value) -> Promise[list[V]]:
        """COMMAND GETKEYS: return those arguments of a command that are keys."""

class _SetCommands(_CommandRunner[V], metaclass=ABCMeta):
    """SADD and its family. Several keys in one command must share a slot."""

    def sadd(self, key: Key, *members: Value) -> Promise[int]:
        """SADD: add the members and return how many are new."""

    def srem(self, key: Key, *members: Value) -> Promise[int]:
        """SREM: remove the members and return how many there were."""

    def scard(self, key: Key) -> Promise[int]:
        """SCARD: count the members."""

    def smembers(self, key: Key) -> Promise[set[V]]:
        """SMEMBERS: return the whole set."""

    def sismember(self, key: Key, value: Value) -> Promise[bool]:
        """SISMEMBER: return whether the set has `value`."""

    def smismember(self, key: Key, values: Values, *more: Value) -> Promise[list[bool]]:
        """SMISMEMBER: return for each value whether the set has it."""

    def smove(self, source: Key, destination: Key, value: Value) -> Promise[bool]:
        """SMOVE: move a member to `destination`; return whether `source` had it."""

    @overload
    def spop(self, key: Key, count: None = None) -> Promise[V | None]:
        """SPOP: take a random member out of the set, or up to `count` members."""

    @overload
    def spop(self, key: Key, count: int) -> Promise[list[V]]: ...
    @overload
    def srandmember(self, key: Key, number: None = None) -> Promise[V | None]:
        """SRANDMEMBER: return a random member, or up to `number` different ones. A negative number allows repeats."""

    @overload
    def srandmember(self, key: Key, number: int) -> Promise[list[V]]: ...
    def sdiff(self, keys: Keys, *more: Key) -> Promise[set[V]]:
        """SDIFF: return the members that only the first set has."""

    def sinter(self, keys: Keys, *more: Key) -> Promise[set[V]]:
        """SINTER: return the members that all sets have."""

    def sunion(self, keys: Keys, *more: Key) -> Promise[set[V]]:
        """SUNION: return the members that any set has."""

    def sdiffstore(self, dest: Key, keys: Keys, *more: Key) -> Promise[int]:
        """SDIFFSTORE: replace `dest` by the result of sdiff() and return its size."""

    def sinterstore(self, dest: Key, keys: Keys, *more: Key) -> Promise[int]:
        """SINTERSTORE: replace `dest` by the result of sinter() and return its size."""

    def sunionstore(self, dest: Key, keys: Keys, *more: Key) -> Promise[int]:
        """SUNIONSTORE: replace `dest` by the result of sunion() and return its size."""

    def sintercard(self, numkeys: int, keys: Keys, limit: int = 0) -> Promise[int]:
        """SINTERCARD: count the members that all sets have, up to `limit` unless that is 0."""

    def sunioncard(self, numkeys: int, keys: Keys, limit: int = 0, *, approx: bool = False) -> Promise[int]:
        """SUNIONCARD: count the result of sunion(), up to `limit` unless that is 0. `approx` allows an estimate."""

    def sdiffcard(self, numkeys: int, keys: Keys, limit: int = 0) -> Promise[int]:
        """SDIFFCARD: count the result of sdiff(), up to `limit` unless that is 0."""

    def sscan(
        self, key: Key, cursor: int = 0, match: Key | None = None, count: int | None = None
    ) -> Promise[tuple[int, list[V]]]:
        """SSCAN: return the next cursor, which is 0 at the end, and some members. See also sscan_iter()."""

class _SortedSetCommands(_CommandRunner[V], metaclass=ABCMeta):
    """ZADD, ZRANGE and their family. `withscores` gives pairs of member and score."""

    @overload
    def zadd(
        self,
        key: Key,
        mapping: Pairs,
        *,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        ch: bool = False,
        incr: Literal[False] = False,
    ) -> Promise[int]:
        """ZADD: give members their scores, and return how many members are new.

        nx, xx    only add members, or only update them
        gt, lt    only raise scores, or only lower them
        ch        count members with a changed score, too
        incr      add to the score of one member; return the sum, or None if a condition does not hold
        """

    @overload
    def zadd(
        self,
        key: Key,
        mapping: Pairs,
        *,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        ch: bool = False,
        incr: Literal[True],
    ) -> Promise[float | None]: ...
    @overload
    def zadd(
        self,
        key: Key,
        mapping: Pairs,
        *,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        ch: bool = False,
        incr: bool,
    ) -> Promise[int | float | None]: ...
    def zincrby(self, key: Key, amount: float, value: Value) -> Promise[float]:
        """ZINCRBY: add `amount` to the score of the member `value` and return the sum."""

    def zrem(self, key: Key, *members: Value) -> Promise[int]:
        """ZREM: remove the members and return how many there were."""

    def zcard(self, key: Key) -> Promise[int]:
        """ZCARD: count the members."""

    def zcount(self, key: Key, min: Value, max: Value) -> Promise[int]:
        """ZCOUNT: count the members between two scores."""

    def zlexcount(self, key: Key, min: Value, max: Value) -> Promise[int]:
        """ZLEXCOUNT: count the members of zrangebylex()."""

    def zscore(self, key: Key, value: Value) -> Promise[float | None]:
        """ZSCORE: return the score, or None if there is no such member."""

    def zmscore(self, key: Key, members: Values) -> Promise[list[float | None]]:
        """ZMSCORE: return the scores in the order of the members, None for missing ones."""

    @overload
    def zrank(self, key: Key, value: Value, *, withscore: Literal[False] = False) -> Promise[int | None]:
        """ZRANK: return how many members come before `value`, or None if there is no such member.

        With `withscore`, also return its score. Redis has that since 7.2.
        """

    @overload
    def zrank(self, key: Key, value: Value, *, withscore: Literal[True]) -> Promise[tuple[int, float] | None]: ...
    @overload
    def zrevrank(self, key: Key, value: Value, *, withscore: Literal[False] = False) -> Promise[int | None]:
        """ZREVRANK: return how many members come after `value`, or None if there is no such member.

        With `withscore`, also return its score. Redis has that since 7.2.
        """

    @overload
    def zrevrank(self, key: Key, value: Value, *, withscore: Literal[True]) -> Promise[tuple[int, float] | None]: ...
    @overload
    def zrange(
        self,
        key: Key,
        start: Value,
        end: Value,
        desc: bool = False,
        *,
        withscores: Literal[False] = False,
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Promise[list[V]]:
        """ZRANGE: return the members from the rank `start` to the rank `end`, both included.

        byscore, bylex    `start` and `end` are bounds of scores, or of members
        desc              begin with the highest member; `start` is then the higher bound
        offset, num       with bounds: skip `offset` members, and return at most `num`
        """

    @overload
    def zrange(
        self,
        key: Key,
        start: Value,
        end: Value,
        desc: bool = False,
        *,
        withscores: Literal[True],
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Promise[Scored[V]]: ...
    @overload
    def zrange(
        self,
        key: Key,
        start: Value,
        end: Value,
        desc: bool = False,
        *,
        withscores: bool,
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Promise[list[V] | Scored[V]]: ...
    def zrangestore(
        self,
        dest: Key,
        key: Key,
        start: Value,
        end: Value,
        *,
        byscore: bool = False,
        bylex: bool = False,
        desc: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Promise[int]:
        """ZRANGESTORE: replace `dest` by the result of zrange() and return its size."""

    @overload
    def zrevrange(self, key: Key, start: int, end: int, withscores: Literal[False] = False) -> Promise[list[V]]:
        """ZREVRANGE: return the members from `start` to `end`, where 0 has the highest score."""

    @overload
    def zrevrange(self, key: Key, start: int, end: int, withscores: Literal[True]) -> Promise[Scored[V]]: ...
    @overload
    def zrevrange(self, key: Key, start: int, end: int, withscores: bool) -> Promise[list[V] | Scored[V]]: ...
    @overload
    def zrangebyscore(
        self,
        key: Key,
        min: Value,
        max: Value,
        start: int | None = None,
        num: int | None = None,
        *,
        withscores: Literal[False] = False,
    ) -> Promise[list[V]]:
        """ZRANGEBYSCORE: return the members between two scores. Skip `start` of them, and return at most `num`."""

    @overload
    def zrangebyscore(
        self,
        key: Key,
        min: Value,
        max: Value,
        start: int | None = None,
        num: int | None = None,
        *,
        withscores: Literal[True],
    ) -> Promise[Scored[V]]: ...
    @overload
    def zrangebyscore(
        self, key: Key, min: Value, max: Value, start: int | None = None, num: int | None = None, *, withscores: bool
    ) -> Promise[list[V] | Scored[V]]: ...
    @overload
    def zrevrangebyscore(
        self,
        key: Key,
        max: Value,
        min: Value,
        start: int | None = None,
        num: int | None = None,
        *,
        withscores: Literal[False] = False,
    ) -> Promise[list[V]]:
        """ZREVRANGEBYSCORE: zrangebyscore() from the highest score down."""

    @overload
    def zrevrangebyscore(
        self,
        key: Key,
        max: Value,
        min: Value,
        start: int | None = None,
        num: int | None = None,
        *,
        withscores: Literal[True],
    ) -> Promise[Scored[V]]: ...
    @overload
    def zrevrangebyscore(
        self, key: Key, max: Value, min: Value, start: int | None = None, num: int | None = None, *, withscores: bool
    ) -> Promise[list[V] | Scored[V]]: ...
    def zrangebylex(
        self, key: Key, min: Value, max: Value, start: int | None = None, num: int | None = None
    ) -> Promise[list[V]]:
        """ZRANGEBYLEX: return the members between two bounds such as "[a" and "(c". All scores must be equal."""

    def zrevrangebylex(
        self, key: Key, max: Value, min: Value, start: int | None = None, num: int | None = None
    ) -> Promise[list[V]]:
        """ZREVRANGEBYLEX: zrangebylex() from the highest member down."""

    def zremrangebyrank(self, key: Key, min: int, max: int) -> Promise[int]:
        """ZREMRANGEBYRANK: remove the members of zrange() and return their number."""

    def zremrangebyscore(self, key: Key, min: Value, max: Value) -> Promise[int]:
        """ZREMRANGEBYSCORE: remove the members of zrangebyscore() and return their number."""

    def zremrangebylex(self, key: Key, min: Value, max: Value) -> Promise[int]:
        """ZREMRANGEBYLEX: remove the members of zrangebylex() and return their number."""

    def zpopmin(self, key: Key, count: int | None = None) -> Promise[Scored[V]]:
        """ZPOPMIN: take out the lowest member, or up to `count` members."""

    def zpopmax(self, key: Key, count: int | None = None) -> Promise[Scored[V]]:
        """ZPOPMAX: take out the highest member, or up to `count` members."""

    def bzpopmin(self, keys: Keys, timeout: Timeout = 0) -> Promise[tuple[V, V, float] | None]:
        """BZPOPMIN: zpopmin() that waits; return key, member and score, or None after `timeout` seconds (0: never)."""

    def bzpopmax(self, keys: Keys, timeout: Timeout = 0) -> Promise[tuple[V, V, float] | None]:
        """BZPOPMAX: zpopmax() that waits; return key, member and score, or None after `timeout` seconds (0: never)."""

    def zmpop(
        self, num_keys: int, keys: Keys, *, min: bool = False, max: bool = False, count: int | None = None
    ) -> Promise[tuple[V, Scored[V]] | None]:
        """ZMPOP: zpopmin() (`min`) or zpopmax() (`max`) on the first key that exists; return it and the members."""

    def bzmpop(
        self,
        timeout: Timeout,
        numkeys: int,
        keys: Keys,
        *,
        min: bool = False,
        max: bool = False,
        count: int | None = None,
    ) -> Promise[tuple[V, Scored[V]] | None]:
        """BZMPOP: zmpop() that waits up to `timeout` seconds (0: forever) for a member."""

    @overload
    def zrandmember(self, key: Key, count: None = None) -> Promise[V | None]:
        """ZRANDMEMBER: return a random member, or up to `count` different ones. A negative count allows repeats."""

    @overload
    def zrandmember(self, key: Key, count: int, withscores: Literal[False] = False) -> Promise[list[V]]: ...
    @overload
    def zrandmember(self, key: Key, count: int, withscores: Literal[True]) -> Promise[Scored[V]]: ...
    @overload
    def zrandmember(self, key: Key, count: int, withscores: bool) -> Promise[list[V] | Scored[V]]: ...
    @overload
    def zdiff(self, keys: Keys, withscores: Literal[False] = False) -> Promise[list[V]]:
        """ZDIFF: return the members that only the first key has."""

    @overload
    def zdiff(self, keys: Keys, withscores: Literal[True]) -> Promise[Scored[V]]: ...
    @overload
    def zdiff(self, keys: Keys, withscores: bool) -> Promise[list[V] | Scored[V]]: ...
    @overload
    def zinter(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: Literal[False] = False
    ) -> Promise[list[V]]:
        """ZINTER: return the members that all keys have. `aggregate` combines their scores; the default is SUM."""

    @overload
    def zinter(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: Literal[True]
    ) -> Promise[Scored[V]]: ...
    @overload
    def zinter(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: bool
    ) -> Promise[list[V] | Scored[V]]: ...
    @overload
    def zunion(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: Literal[False] = False
    ) -> Promise[list[V]]:
        """ZUNION: return the members that any key has. `aggregate` combines their scores; the default is SUM."""

    @overload
    def zunion(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: Literal[True]
    ) -> Promise[Scored[V]]: ...
    @overload
    def zunion(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: bool
    ) -> Promise[list[V] | Scored[V]]: ...
    def zdiffstore(self, dest: Key, keys: Keys) -> Promise[int]:
        """ZDIFFSTORE: replace `dest` by the result of zdiff() and return its size."""

    def zinterstore(self, dest: Key, keys: WeightedKeys, aggregate: Aggregate = None) -> Promise[int]:
        """ZINTERSTORE: replace `dest` by the result of zinter() and return its size."""

    def zunionstore(self, dest: Key, keys: WeightedKeys, aggregate: Aggregate = None) -> Promise[int]:
        """ZUNIONSTORE: replace `dest` by the result of zunion() and return its size."""

    def zintercard(self, numkeys: int, keys: Keys, limit: int = 0) -> Promise[int]:
        """ZINTERCARD: count the members that all keys have, up to `limit` unless that is 0."""

    @overload
    def zscan(
        self,
        key: Key,
        cursor: int = 0,
        match: Key | None = None,
        count: int | None = None,
        *,
        no_scores: Literal[False] = False,
    ) -> Promise[tuple[int, Scored[V]]]:
        """ZSCAN: return the next cursor, which is 0 at the end, and some members. See also zscan_iter().

        `no_scores` leaves their scores out. Valkey has that since 8.0.
        """

    @overload
    def zscan(
        self, key: Key, cursor: int = 0, match: Key | None = None, count: int | None = None, *, no_scores: Literal[True]
    ) -> Promise[tuple[int, list[V]]]: ...
    def _run_for_members(self, withscores: bool, *arguments: Argument) -> Promise[Any]: ...

class _SortCommands(_CommandRunner[V], metaclass=ABCMeta):
    """SORT and SORT_RO. A cluster restricts the patterns of `by` and `get`, because they name other keys."""

    @overload
    def sort(
        self,
        key: Key,
        start: int | None = None,
        num: int | None = None,
        *,
        get: None = None,
        store: None = None,
        **order: Unpack[SortOrder],
    ) -> Promise[list[V]]:
        """SORT: return the elements in the order of their numbers. Skip `start` of them, and return at most `num`.

        alpha, desc    compare as text; begin with the highest
        by             compare the values of other keys: the element replaces the * in "weight:*" or "item:*->weight"
        get            return the values of such patterns instead; "#" is the element
        groups         return a tuple of these values for each element
        store          replace this key by the result, as a list, and return its length
        """

    @overload
    def sort(
        self,
        key: Key,
        start: int | None = None,
        num: int | None = None,
        *,
        get: Keys,
        groups: Literal[False] = False,
        **order: Unpack[SortOrder],
    ) -> Promise[list[V | None]]: ...
    @overload
    def sort(
        self,
        key: Key,
        start: int | None = None,
        num: int | None = None,
        *,
        get: Keys,
        groups: Literal[True],
        **order: Unpack[SortOrder],
    ) -> Promise[list[tuple[V | None, ...]]]: ...
    @overload
    def sort(
        self,
        key: Key,
        start: int | None = None,
        num: int | None = None,
        *,
        get: Keys | None = None,
        store: Key,
        **order: Unpack[SortOrder],
    ) -> Promise[int]: ...
    @overload
    def sort_ro(
        self,
        key: Key,
        start: int | None = None,
        num: int | None = None,
        *,
        get: None = None,
        **order: Unpack[SortOrder],
    ) -> Promise[list[V]]:
        """SORT_RO: sort() that only reads, so that a replica can run it."""

    @overload
    def sort_ro(
        self, key: Key, start: int | None = None, num: int | None = None, *, get: Keys, **order: Unpack[SortOrder]
    ) -> Promise[list[V | None]]: ...

class _StreamGroupCommands(_CommandRunner[V], metaclass=ABCMeta):
    """XREADGROUP and its family. An entry is pending from its delivery until xack(). Times are in milliseconds."""

    def xgroup_create(
        self, key: Key, groupname: Value, id: Value = "$", mkstream: bool = False, entries_read: int | None = None
    ) -> Promise[bool]:
        """XGROUP CREATE: add a group that reads the entries after `id`. `mkstream` creates a missing stream."""

    def xgroup_setid(self, key: Key, groupname: Value, id: Value, entries_read: int | None = None) -> Promise[bool]:
        """XGROUP SETID: let the group go on with the entries after `id`."""

    def xgroup_destroy(self, key: Key, groupname: Value) -> Promise[bool]:
        """XGROUP DESTROY: remove the group; return whether it existed."""

    def xgroup_createconsumer(self, key: Key, groupname: Value, consumername: Value) -> Promise[bool]:
        """XGROUP CREATECONSUMER: add a consumer; return whether it is new."""

    def xgroup_delconsumer(self, key: Key, groupname: Value, consumername: Value) -> Promise[int]:
        """XGROUP DELCONSUMER: remove a consumer; return how many entries were pending for it."""

    @overload
    def xreadgroup(
        self,
        groupname: Value,
        consumername: Value,
        streams: Pairs,
        count: int | None = None,
        block: Duration | None = None,
        *,
        noack: bool = False,
        claim_min_idle_time: None = None,
        max_count: int | None = None,
        max_size: int | None = None,
    ) -> Promise[dict[V, Entries[V]]]:
        """XREADGROUP: xread() for a consumer. The ID ">" asks for new entries, any other for its pending ones.

        With `noack`, the entries do not become pending. With `claim_min_idle_time`, ">" first takes over the group's
        pending entries that were delivered at least so many ms ago, oldest first.
        """

    @overload
    def xreadgroup(
        self,
        groupname: Value,
        consumername: Value,
        streams: Pairs,
        count: int | None = None,
        block: Duration | None = None,
        *,
        noack: bool = False,
        claim_min_idle_time: Duration,
        max_count: int | None = None,
        max_size: int | None = None,
    ) -> Promise[dict[V, list[DeliveredEntry[V]]]]: ...
    @overload
    def xreadgroup(
        self,
        groupname: Value,
        consumername: Value,
        streams: Pairs,
        count: int | None = None,
        block: Duration | None = None,
        *,
        noack: bool = False,
        claim_min_idle_time: Duration | None,
        max_count: int | None = None,
        max_size: int | None = None,
    ) -> Promise[dict[V, Entries[V]] | dict[V, list[DeliveredEntry[V]]]]: ...
    def xack(self, key: Key, groupname: Value, *ids: Value) -> Promise[int]:
        """XACK: acknowledge the entries and return how many were pending."""

    def xackdel(self, key: Key, groupname: Value, *ids: Value, ref_policy: RefPolicy = "KEEPREF") -> Promise[list[int]]:
        """XACKDEL: xack(), then xdelex() for the entries that were pending. The result for the others is -1."""

    def xpending(self, key: Key, groupname: Value) -> Promise[PendingSummary[V]]:
        """XPENDING: count the group's pending entries."""

    def xpending_range(
        self,
        key: Key,
        groupname: Value,
        min: Value,
        max: Value,
        count: int,
        consumername: Value | None = None,
        *,
        idle: Duration | None = None,
    ) -> Promise[list[PendingEntry[V]]]:
        """XPENDING: return up to `count` pending entries between two IDs, delivered at least `idle` ms ago."""

    @overload
    def xclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        message_ids: Values,
        *,
        idle: Duration | None = None,
        time: Instant | None = None,
        retrycount: int | None = None,
        force: bool = False,
        justid: Literal[False] = False,
    ) -> Promise[Entries[V]]:
        """XCLAIM: give the consumer those entries that were delivered at least `min_idle_time` ms ago; return them.

        idle, time    record the delivery as so many ms ago, or at this Unix time in ms
        retrycount    record this number of deliveries
        force         also claim entries that are not pending
        justid        return only IDs, and do not count a delivery
        """

    @overload
    def xclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        message_ids: Values,
        *,
        idle: Duration | None = None,
        time: Instant | None = None,
        retrycount: int | None = None,
        force: bool = False,
        justid: Literal[True],
    ) -> Promise[list[V]]: ...
    @overload
    def xclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        message_ids: Values,
        *,
        idle: Duration | None = None,
        time: Instant | None = None,
        retrycount: int | None = None,
        force: bool = False,
        justid: bool,
    ) -> Promise[Entries[V] | list[V]]: ...
    @overload
    def xautoclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        start_id: Value = "0-0",
        *,
        count: int | None = None,
        justid: Literal[False] = False,
    ) -> Promise[tuple[V, Entries[V], list[V]]]:
        """XAUTOCLAIM: xclaim() for up to `count` pending entries from `start_id` on.

        Return the next `start_id` (0-0 at the end), the entries, and the IDs of pending entries that had been deleted.
        """

    @overload
    def xautoclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        start_id: Value = "0-0",
        *,
        count: int | None = None,
        justid: Literal[True],
    ) -> Promise[tuple[V, list[V], list[V]]]: ...
    @overload
    def xautoclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        start_id: Value = "0-0",
        *,
        count: int | None = None,
        justid: bool,
    ) -> Promise[tuple[V, Entries[V], list[V]] | tuple[V, list[V], list[V]]]: ...
    def xinfo_groups(self, key: Key) -> Promise[list[GroupInfo[V]]]:
        """XINFO GROUPS: describe the stream's groups."""

    def xinfo_consumers(self, key: Key, groupname: Value) -> Promise[list[ConsumerInfo[V]]]:
        """XINFO CONSUMERS: describe the group's consumers."""

class _StreamCommands(_CommandRunner[V], metaclass=ABCMeta):
    """XADD, XREAD and their family."""

    @overload
    def xadd(
        self,
        key: Key,
        fields: Pairs,
        id: Value = "*",
        maxlen: int | None = None,
        approximate: bool = True,
        *,
        nomkstream: Literal[False] = False,
        minid: Value | None = None,
        limit: int | None = None,
        ref_policy: RefPolicy | None = None,
    ) -> Promise[V]:
        """XADD: append an entry, trim the stream as in xtrim(), and return the entry's ID.

        With `nomkstream`, return None if the stream does not exist.
        """

    @overload
    def xadd(
        self,
        key: Key,
        fields: Pairs,
        id: Value = "*",
        maxlen: int | None = None,
        approximate: bool = True,
        *,
        nomkstream: bool,
        minid: Value | None = None,
        limit: int | None = None,
        ref_policy: RefPolicy | None = None,
    ) -> Promise[V | None]: ...
    def xtrim(
        self,
        key: Key,
        maxlen: int | None = None,
        approximate: bool = True,
        minid: Value | None = None,
        limit: int | None = None,
        *,
        ref_policy: RefPolicy | None = None,
    ) -> Promise[int]:
        """XTRIM: keep the last `maxlen` entries, or those from `minid` on; return how many were removed.

        With `approximate`, the server removes only whole blocks of entries, and at most `limit` entries.
        For `ref_policy`, see xdelex().
        """

    def xdel(self, key: Key, *ids: Value) -> Promise[int]:
        """XDEL: remove the entries and return how many there were."""

    def xdelex(self, key: Key, *ids: Value, ref_policy: RefPolicy = "KEEPREF") -> Promise[list[int]]:
        """XDELEX: remove the entries. Return for each 1 (removed), -1 (not found) or 2 (a group still needs it).

        KEEPREF    a removed entry stays pending
        DELREF     also acknowledge it in all groups
        ACKED      remove it only if all groups have read and acknowledged it
        """

    def xlen(self, key: Key) -> Promise[int]:
        """XLEN: count the entries."""

    def xrange(self, key: Key, min: Value = "-", max: Value = "+", count: int | None = None) -> Promise[Entries[V]]:
        """XRANGE: return up to `count` entries from the ID `min` to `max`. A "(" before an ID leaves it out."""

    def xrevrange(self, key: Key, max: Value = "+", min: Value = "-", count: int | None = None) -> Promise[Entries[V]]:
        """XREVRANGE: xrange() from the newest entry back."""

    def xread(
        self,
        streams: Pairs,
        count: int | None = None,
        block: Duration | None = None,
        *,
        max_count: int | None = None,
        max_size: int | None = None,
    ) -> Promise[dict[V, Entries[V]]]:
        """XREAD: return by key up to `count` entries after the ID that `streams` has for the key ("$": its last).

        If there are none, wait for `block` milliseconds (0: forever). The result omits streams without entries.
        The ID "+" asks for the last entry. `max_count` limits the entries of all streams together. With `max_size`,
        the result ends with the entry at which the reply reaches this many bytes.
        """

    def xsetid(
        self, key: Key, id: Value, *, entries_added: int | None = None, max_deleted_id: Value | None = None
    ) -> Promise[bool]:
        """XSETID: set the ID that new entries must exceed."""

    @overload
    def xinfo_stream(self, key: Key, full: Literal[False] = False) -> Promise[StreamInfo[V]]:
        """XINFO STREAM: describe the stream. `full` gives the server's whole report, with groups and consumers."""

    @overload
    def xinfo_stream(self, key: Key, full: Literal[True]) -> Promise[dict[str, Any]]: ...
    @overload
    def xinfo_stream(self, key: Key, full: bool) -> Promise[StreamInfo[V] | dict[str, Any]]: ...

class _StringCommands(_CommandRunner[V], metaclass=ABCMeta):
    """GET, SET and their family. Several keys in one command must share a slot; see the `_nonatomic` methods."""

    def get(self, key: Key) -> Promise[V | None]:
        """GET: return the value, or None if there is no such key."""

    @overload
    def set(
        self,
        key: Key,
        value: Value,
        ex: Duration | None = None,
        px: Duration | None = None,
        *,
        exat: Instant | None = None,
        pxat: Instant | None = None,
        keepttl: bool = False,
        nx: bool = False,
        xx: bool = False,
        ifeq: Value | None = None,
        ifne: Value | None = None,
        ifdeq: Value | None = None,
        ifdne: Value | None = None,
        get: Literal[False] = False,
    ) -> Promise[bool]:
        """SET: store `value` and return True, or False if a condition does not hold.

        ex, px        the key expires after this number of seconds or milliseconds, or after a timedelta
        exat, pxat    the key expires at this Unix time in seconds or milliseconds, or at a datetime
        keepttl       the key keeps its expiry time
        nx, xx        store the value only if the key does not exist, or only if it exists
        ifeq, ifne    store it only if the present value is this one, or is not (Redis 8.4; `ifeq`: Valkey 8.1)
        ifdeq, ifdne  the same for the digest() of the present value
        get           return the value that was there instead, or None
        """

    @overload
    def set(
        self,
        key: Key,
        value: Value,
        ex: Duration | None = None,
        px: Duration | None = None,
        *,
        exat: Instant | None = None,
        pxat: Instant | None = None,
        keepttl: bool = False,
        nx: bool = False,
        xx: bool = False,
        ifeq: Value | None = None,
        ifne: Value | None = None,
        ifdeq: Value | None = None,
        ifdne: Value | None = None,
        get: Literal[True],
    ) -> Promise[V | None]: ...
    @overload
    def set(
        self,
        key: Key,
        value: Value,
        ex: Duration | None = None,
        px: Duration | None = None,
        *,
        exat: Instant | None = None,
        pxat: Instant | None = None,
        keepttl: bool = False,
        nx: bool = False,
        xx: bool = False,
        ifeq: Value | None = None,
        ifne: Value | None = None,
        ifdeq: Value | None = None,
        ifdne: Value | None = None,
        get: bool,
    ) -> Promise[bool | V | None]: ...
    def set_get(
        self, key: Key, value: Value, *, ex: Duration | None = None, px: Duration | None = None, keepttl: bool = False
    ) -> Promise[V | None]:
        """SET with GET: store `value` (for `ex` seconds or `px` milliseconds) and return the one that was there."""

    def setex(self, key: Key, seconds: Duration, value: Value) -> Promise[bool]:
        """SETEX: store `value` for `seconds`."""

    def psetex(self, key: Key, milliseconds: Duration, value: Value) -> Promise[bool]:
        """PSETEX: store `value` for `milliseconds`."""

    def setnx(self, key: Key, value: Value) -> Promise[bool]:
        """SETNX: store `value` if there is no such key; return whether it was stored."""

    def getset(self, key: Key, value: Value) -> Promise[V | None]:
        """GETSET: store `value` and return the one that was there."""

    def getdel(self, key: Key) -> Promise[V | None]:
        """GETDEL: remove the key and return its value."""

    def delex(
        self,
        key: Key,
        ifeq: Value | None = None,
        ifne: Value | None = None,
        ifdeq: Value | None = None,
        ifdne: Value | None = None,
    ) -> Promise[int]:
        """DELEX: remove the key if a condition as in set() holds; return 1 if it was removed. Redis has it since 8.4.

        None is no condition. Without any, the key is removed whatever it holds.
        """

    def delifeq(self, key: Key, value: Value) -> Promise[int]:
        """DELIFEQ: remove the key if it holds `value`; return 1 if it was removed. Valkey has it since 9.0."""

    def digest(self, key: Key) -> Promise[V | None]:
        """DIGEST: return a checksum of the value, or None if there is no such key. Redis has it since 8.4."""

    def getex(
        self,
        key: Key,
        ex: Duration | None = None,
        px: Duration | None = None,
        *,
        exat: Instant | None = None,
        pxat: Instant | None = None,
        persist: bool = False,
    ) -> Promise[V | None]:
        """GETEX: return the value and give the key a new expiry, as in set(), or none with `persist`."""

    def mget(self, keys: Keys = (), *more: Key) -> Promise[list[V | None]]:
        """MGET: return the values in the order of the keys, None for missing ones."""

    def mset(self, values: Pairs) -> Promise[bool]:
        """MSET: store all values at once."""

    def msetnx(self, values: Pairs) -> Promise[bool]:
        """MSETNX: store all values at once if none of the keys exists; return whether they were stored."""

    def msetex(
        self,
        values: Pairs,
        *,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Instant | None = None,
        pxat: Instant | None = None,
        keepttl: bool = False,
        nx: bool = False,
        xx: bool = False,
    ) -> Promise[bool]:
        """MSETEX: store all values or none, with options as in set(); return whether they were stored.

        Redis has it since 8.4.
        """

    def append(self, key: Key, value: Value) -> Promise[int]:
        """APPEND: append to the value and return its new length in bytes."""

    def strlen(self, key: Key) -> Promise[int]:
        """STRLEN: return the value's length in bytes, 0 if there is no such key."""

    def incr(self, key: Key, amount: int = 1) -> Promise[int]:
        """INCR: add `amount` and return the sum."""

    def incrby(self, key: Key, amount: int = 1) -> Promise[int]:
        """INCRBY: add `amount` and return the sum."""

    def incrbyfloat(self, key: Key, amount: float = 1.0) -> Promise[float]:
        """INCRBYFLOAT: add `amount` and return the sum."""

    @overload
    def increx(
        self,
        key: Key,
        *,
        byint: int | None = None,
        lbound: int | None = None,
        ubound: int | None = None,
        saturate: bool = False,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Instant | None = None,
        pxat: Instant | None = None,
        persist: bool = False,
        enx: bool = False,
    ) -> Promise[tuple[int, int]]:
        """INCREX: add 1, `byint` or `byfloat`; return the new value and what was added. Redis has it since 8.8.

        A sum below `lbound` or above `ubound` changes nothing, or becomes that bound with `saturate`.
        The expiry is as in getex(). With `enx`, a key that has one keeps it.
        """

    @overload
    def increx(
        self,
        key: Key,
        *,
        byfloat: float,
        lbound: float | None = None,
        ubound: float | None = None,
        saturate: bool = False,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Instant | None = None,
        pxat: Instant | None = None,
        persist: bool = False,
        enx: bool = False,
    ) -> Promise[tuple[float, float]]: ...
    def decr(self, key: Key, amount: int = 1) -> Promise[int]:
        """DECR: subtract `amount` and return the difference."""

    def decrby(self, key: Key, amount: int = 1) -> Promise[int]:
        """DECRBY: subtract `amount` and return the difference."""

    def getrange(self, key: Key, first: int, last: int) -> Promise[V]:
        """GETRANGE: return the bytes from `first` to `last`, both included; negative ones count from the end."""

    def setrange(self, key: Key, offset: int, value: Value) -> Promise[int]:
        """SETRANGE: overwrite the value from byte `offset` on and return its length."""

    @overload
    def lcs(self, one: Key, other: Key) -> Promise[V]:
        """LCS: return the longest common subsequence of two values, or with `len` its length.

        With `idx`, return its runs of at least `minmatchlen` bytes. They have a length also without `withmatchlen`.
        """

    @overload
    def lcs(self, one: Key, other: Key, *, len: Literal[True]) -> Promise[int]: ...
    @overload
    def lcs(
        self, one: Key, other: Key, *, idx: Literal[True], minmatchlen: int | None = None, withmatchlen: bool = False
    ) -> Promise[LcsMatches]: ...
    def substr(self, key: Key, start: int, end: int = -1) -> Promise[V]:
        """SUBSTR: the old name of getrange()."""

class QueuedCommands(
    _AclCommands[V],
    _BitmapCommands[V],
    _ClusterCommands[V],
    _ConnectionCommands[V],
    _FieldExpiryCommands[V],
    _GeoCommands[V],
    _HashCommands[V],
    _HyperLogLogCommands[V],
    _JsonCommands[V],
    _KeyCommands[V],
    _ListCommands[V],
    _ScriptingCommands[V],
    _SearchCommands[V],
    _ServerCommands[V],
    _SetCommands[V],
    _SortCommands[V],
    _SortedSetCommands[V],
    _StreamCommands[V],
    _StreamGroupCommands[V],
    _StringCommands[V],
    metaclass=ABCMeta,
):
    """All typed commands."""
