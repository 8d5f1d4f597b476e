"""GEOSEARCH, GEOSEARCHSTORE and the older GEORADIUS family. (Redis: group "geo"; geo.c.)

The older commands have the center and radius at fixed positions, the newer ones after option words.
"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import double, integer, option
from trivet_node.commands.geo.geo import parse_position, parse_unit_m, reply_distance, reply_position
from trivet_node.commands.zsets.algebra import storing_commands
from trivet_node.commands.zsets.lookup import read_zset, store_zset
from trivet_node.server.state import Server
from trivet_node.values.geo_area import Area, Found, first_by_distance, search
from trivet_node.values.geohash import decode
from trivet_node.values.progress import PROGRESS, release, with_progress
from trivet_node.values.zsets import SortedSet, from_items
from trivet_wire import errors

# _BY_WORDS: the center and shape follow option words. _MAY_STORE: STORE is allowed. _STORES: the result is stored.
_BY_WORDS: Final = 1 << 0
_MAY_STORE: Final = 1 << 1
_STORES: Final = 1 << 2

_UNORDERED: Final = 0
_NEAREST: Final = 1
_FARTHEST: Final = 2

_LOWEST: Final = -(2**63)


@final
class Search:
    """The center, the shape and the options of one search."""

    def __init__(self, members: SortedSet | None, accepts: int, name: bytes) -> None:
        self.members: SortedSet | None = members
        self.accepts: int = accepts
        self.name: bytes = name
        self.center: tuple[float, float] = (0.0, 0.0)
        self.has_center: bool = False
        self.is_from_member: bool = False
        self.has_shape: bool = False
        self.is_box: bool = False
        self.width: float = 0.0
        self.height: float = 0.0
        self.unit_m: float = 1.0
        self.order: int = _UNORDERED
        self.count: int = 0
        self.takes_any: bool = False
        self.with_distance: bool = False
        self.with_hash: bool = False
        self.with_position: bool = False
        self.target: bytes | None = None
        self.stores_distance: bool = False

    def from_member(self, member: bytes) -> None:
        """Search around a member. If the key is missing, the other arguments are still checked."""
        self.has_center = True
        self.is_from_member = True
        if self.members is None:
            return
        score = self.members.score(member)
        if score is None:
            raise CommandError(b"ERR could not decode requested zset member")
        self.center = decode(score)

    def from_position(self, longitude: bytes, latitude: bytes) -> None:
        self.has_center = True
        self.center = parse_position(longitude, latitude)

    def by_radius(self, radius: bytes, unit: bytes) -> None:
        self.has_shape = True
        self.width = double(radius, b"ERR need numeric radius")
        self.height = self.width
        if self.width < 0:
            raise CommandError(b"ERR radius cannot be negative")
        self.unit_m = parse_unit_m(unit)

    def by_box(self, width: bytes, height: bytes, unit: bytes) -> None:
        self.has_shape = True
        self.is_box = True
        self.width = double(width, b"ERR need numeric width")
        self.height = double(height, b"ERR need numeric height")
        if self.width < 0 or self.height < 0:
            raise CommandError(b"ERR height or width cannot be negative")
        self.unit_m = parse_unit_m(unit)

    def parse(self, arguments: list[bytes], start: int) -> None:
        """Parse the options that begin at `start`."""
        at = start
        while at < len(arguments):
            word = option(arguments[at])
            taken = self._parse_flag(word) or self._parse_option(word, arguments[at + 1 :])
            if taken == 0:
                raise CommandError(errors.SYNTAX)
            at += taken
        self._check()

    def _parse_flag(self, word: bytes) -> int:
        """Parse an option without a value. Return 1, or 0 if `word` is none."""
        if word == b"WITHDIST":
            self.with_distance = True
        elif word == b"WITHHASH":
            self.with_hash = True
        elif word == b"WITHCOORD":
            self.with_position = True
        elif word == b"ANY":
            self.takes_any = True
        elif word == b"ASC":
            self.order = _NEAREST
        elif word == b"DESC":
            self.order = _FARTHEST
        elif word == b"STOREDIST" and self.accepts & _STORES != 0:
            self.stores_distance = True
        else:
            return 0
        return 1

    def _parse_option(self, word: bytes, values: list[bytes]) -> int:
        """Parse an option with values. Return its number of arguments, or 0 if `word` is none."""
        if word == b"COUNT" and values:
            self.count = integer(values[0])
            if self.count <= 0:
                raise CommandError(errors.COUNT_OPTION_NOT_POSITIVE)
            return 2
        if word in (b"STORE", b"STOREDIST") and values and self.accepts & _MAY_STORE != 0:
            self.target = values[0]
            self.stores_distance = word == b"STOREDIST"
            return 2
        return self._parse_place(word, values) if self.accepts & _BY_WORDS != 0 else 0

    def _parse_place(self, word: bytes, values: list[bytes]) -> int:
        """Parse a center or a shape, like _parse_option(). Each of them may only be given in one way."""
        available = len(values)
        if word == b"FROMMEMBER" and available >= 1 and (self.is_from_member or not self.has_center):
            self.from_member(values[0])
            return 2
        if word == b"FROMLONLAT" and available >= 2 and not self.is_from_member:
            self.from_position(values[0], values[1])
            return 3
        if word == b"BYRADIUS" and available >= 2 and not self.is_box:
            self.by_radius(values[0], values[1])
            return 3
        if word == b"BYBOX" and available >= 3 and (self.is_box or not self.has_shape):
            self.by_box(values[0], values[1], values[2])
            return 4
        return 0

    def _check(self) -> None:
        stores = self.target is not None or self.accepts & _STORES != 0
        if stores and (self.with_distance or self.with_hash or self.with_position):
            command = b"GEOSEARCHSTORE" if self.accepts & _STORES != 0 else b"STORE option in GEORADIUS"
            raise CommandError(b"ERR %s is not compatible with WITHDIST, WITHHASH and WITHCOORD options" % command)
        name = errors.c_string(self.name)
        if self.accepts & _BY_WORDS != 0 and not self.has_center:
            raise CommandError(b"ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for " + name)
        if self.accepts & _BY_WORDS != 0 and not self.has_shape:
            raise CommandError(b"ERR exactly one of BYRADIUS and BYBOX can be specified for " + name)
        if self.takes_any and self.count == 0:
            raise CommandError(b"ERR the ANY argument requires COUNT argument")

    def run(self) -> list[Found]:
        """Return the places found. With a COUNT but no order, these are the nearest ones."""
        if self.members is None:
            return []
        area = Area(self.center, self.is_box, self.width, self.height, self.unit_m)
        found = search(self.members, area, self.count if self.takes_any else 0)
        wanted = min(self.count, len(found)) if self.count != 0 else len(found)
        order = _NEAREST if self.count != 0 and self.order == _UNORDERED and not self.takes_any else self.order
        return found[:wanted] if order == _UNORDERED else first_by_distance(found, wanted, order == _FARTHEST)


def geosearch(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GEOSEARCH key FROMMEMBER member | FROMLONLAT longitude latitude BYRADIUS radius unit | BYBOX ... [options]."""
    request = Search(read_zset(client.database, arguments[1]), _BY_WORDS, arguments[0])
    request.parse(arguments, 2)
    _finish(server, client, request)


def geosearchstore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GEOSEARCHSTORE destination source, the rest as in GEOSEARCH, [STOREDIST]."""
    request = Search(read_zset(client.database, arguments[2]), _BY_WORDS | _STORES, arguments[0])
    request.target = arguments[1]
    request.parse(arguments, 3)
    _finish(server, client, request)


def georadius(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GEORADIUS key longitude latitude radius unit [options] [STORE | STOREDIST key]."""
    _search_around_position(server, client, arguments, _MAY_STORE)


def georadius_ro(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GEORADIUS_RO key longitude latitude radius unit [options]."""
    _search_around_position(server, client, arguments, 0)


def georadiusbymember(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GEORADIUSBYMEMBER key member radius unit [options] [STORE | STOREDIST key]."""
    _search_around_member(server, client, arguments, _MAY_STORE)


def georadiusbymember_ro(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GEORADIUSBYMEMBER_RO key member radius unit [options]."""
    _search_around_member(server, client, arguments, 0)


def _search_around_position(server: Server, client: Client, arguments: list[bytes], accepts: int) -> None:
    request = Search(read_zset(client.database, arguments[1]), accepts, arguments[0])
    request.from_position(arguments[2], arguments[3])
    request.by_radius(arguments[4], arguments[5])
    request.parse(arguments, 6)
    _finish(server, client, request)


def _search_around_member(server: Server, client: Client, arguments: list[bytes], accepts: int) -> None:
    members = read_zset(client.database, arguments[1])
    request = Search(members, accepts, arguments[0])
    if members is not None:
        request.from_member(arguments[2])
        request.by_radius(arguments[3], arguments[4])
    request.parse(arguments, 5)
    _finish(server, client, request)


def _finish(server: Server, client: Client, request: Search) -> None:
    found = request.run()
    if request.target is None:
        _reply(client, request, found)
    else:
        _store(server, client, request, request.target, found)
    release(found)


def _reply(client: Client, request: Search, found: list[Found]) -> None:
    reply = client.reply
    details = int(request.with_distance) + int(request.with_hash) + int(request.with_position)
    reply.array(len(found))
    for item in found:
        PROGRESS.step()
        if details != 0:
            reply.array(1 + details)
        reply.bulk(item.member)
        if request.with_distance:
            reply_distance(reply, item.distance_m / request.unit_m)
        if request.with_hash:
            reply.integer(_hash(item.score))
        if request.with_position:
            reply_position(reply, item.longitude, item.latitude)


def _hash(score: float) -> int:
    """Return a score as an integer. Scores beyond 64 bits become the lowest integer, as on x86."""
    return int(score) if abs(score) < 2.0**63 else _LOWEST


def _store(server: Server, client: Client, request: Search, target: bytes, found: list[Found]) -> None:
    by_distance = request.stores_distance
    items = [
        (item.member, item.distance_m / request.unit_m if by_distance else item.score) for item in with_progress(found)
    ]
    event = b"geosearchstore" if request.accepts & _BY_WORDS != 0 else b"georadiusstore"
    changes = server.keyspace.dirty
    store_zset(server, client.database, target, from_items(items, server.encoding_limits), event)
    if server.propagation.enabled and server.keyspace.dirty != changes:
        # The last bit of a sine depends on the processor and the C library. If another machine repeated the search, it
        # could get other distances, and other members at the edge of the area.
        server.propagation.rewrite_as(storing_commands(target, items))
    # Each member counts as a change. store_zset() counted one.
    server.keyspace.dirty += max(len(items) - 1, 0)
    client.reply.integer(len(items))
    release(items)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("geosearch", -7, geosearch, READONLY, "geo", KeySpec("RO access")),
    Command(
        "geosearchstore",
        -8,
        geosearchstore,
        WRITE | DENYOOM,
        "geo",
        KeySpec("OW update"),
        KeySpec("RO access", begin=2),
    ),
    Command(
        "georadius",
        -6,
        georadius,
        WRITE | DENYOOM,
        "geo",
        KeySpec("RO access"),
        KeySpec("OW update", keyword="STORE", begin=6),
        KeySpec("OW update", keyword="STOREDIST", begin=6),
    ),
    Command("georadius_ro", -6, georadius_ro, READONLY, "geo", KeySpec("RO access")),
    Command(
        "georadiusbymember",
        -5,
        georadiusbymember,
        WRITE | DENYOOM,
        "geo",
        KeySpec("RO access"),
        KeySpec("OW update", keyword="STORE", begin=5),
        KeySpec("OW update", keyword="STOREDIST", begin=5),
    ),
    Command("georadiusbymember_ro", -5, georadiusbymember_ro, READONLY, "geo", KeySpec("RO access")),
)
