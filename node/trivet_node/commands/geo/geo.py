"""GEOADD, GEODIST, GEOHASH and GEOPOS. (Redis: group "geo"; geo.c.)

A position is stored as the score of a member in a sorted set: see values/geohash.py. Searches are in searches.py.
"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import double, option
from trivet_node.commands.zsets.lookup import read_zset
from trivet_node.commands.zsets.zsets import zadd
from trivet_node.server.state import Server
from trivet_node.values import geohash
from trivet_node.values.progress import PROGRESS
from trivet_wire import errors
from trivet_wire.replies import ReplyBuffer

# Meters.
_UNITS: Final[dict[bytes, float]] = {b"M": 1.0, b"KM": 1000.0, b"FT": 0.3048, b"MI": 1609.34}


def parse_position(longitude_text: bytes, latitude_text: bytes) -> tuple[float, float]:
    """Return the longitude and latitude in two arguments."""
    longitude = double(longitude_text)
    latitude = double(latitude_text)
    if abs(longitude) > geohash.LONGITUDE_MAX or abs(latitude) > geohash.LATITUDE_MAX:
        raise CommandError(b"ERR invalid longitude,latitude pair %f,%f" % (longitude, latitude))
    return longitude, latitude


def parse_unit_m(text: bytes) -> float:
    """Return the length of a unit in meters."""
    unit = _UNITS.get(option(text))
    if unit is None:
        raise CommandError(b"ERR unsupported unit provided. please use M, KM, FT, MI")
    return unit


def reply_position(reply: ReplyBuffer, longitude: float, latitude: float) -> None:
    """Append longitude and latitude with all their digits."""
    reply.array(2)
    reply.number(_format_degrees(longitude))
    reply.number(_format_degrees(latitude))


def reply_distance(reply: ReplyBuffer, distance: float) -> None:
    """Append a distance as a string, also in RESP3."""
    reply.bulk(b"%.4f" % distance)


def _format_degrees(degrees: float) -> bytes:
    text = b"%.17f" % degrees
    if text.endswith(b"0"):
        text = text.rstrip(b"0").rstrip(b".")
    return b"0" if text == b"-0" else text


def geoadd(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GEOADD key [NX | XX] [CH] longitude latitude member [longitude latitude member ...].

    It runs, and is propagated, as ZADD.
    """
    start = 2
    options: list[bytes] = []
    while start < len(arguments):
        word = option(arguments[start])
        if word not in (b"NX", b"XX", b"CH"):
            break
        options.append(word)
        start += 1
    if (len(arguments) - start) % 3 != 0 or (b"NX" in options and b"XX" in options):
        raise CommandError(errors.SYNTAX)
    request = [b"zadd", *arguments[1:start]]
    for index in range(start, len(arguments), 3):
        PROGRESS.step()
        longitude, latitude = parse_position(arguments[index], arguments[index + 1])
        request.append(b"%d" % geohash.encode(longitude, latitude))
        request.append(arguments[index + 2])
    changes = server.keyspace.dirty
    zadd(server, client, request)
    if server.keyspace.dirty != changes:
        server.propagation.rewrite_as([request])


def geodist(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GEODIST key member1 member2 [M | KM | FT | MI]."""
    unit = parse_unit_m(arguments[4]) if len(arguments) == 5 else 1.0
    if len(arguments) > 5:
        raise CommandError(errors.SYNTAX)
    zset = read_zset(client.database, arguments[1])
    score = None if zset is None else zset.score(arguments[2])
    other_score = None if zset is None else zset.score(arguments[3])
    if score is None or other_score is None:
        client.reply.null()
        return
    longitude, latitude = geohash.decode(score)
    other_longitude, other_latitude = geohash.decode(other_score)
    reply_distance(client.reply, geohash.distance_m(longitude, latitude, other_longitude, other_latitude) / unit)


def geohash_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GEOHASH key [member ...]."""
    zset = read_zset(client.database, arguments[1])
    client.reply.array(len(arguments) - 2)
    for member in arguments[2:]:
        PROGRESS.step()
        score = None if zset is None else zset.score(member)
        if score is None:
            client.reply.null()
        else:
            longitude, latitude = geohash.decode(score)
            client.reply.bulk(geohash.geohash_text(longitude, latitude))


def geopos(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GEOPOS key [member ...]."""
    zset = read_zset(client.database, arguments[1])
    client.reply.array(len(arguments) - 2)
    for member in arguments[2:]:
        PROGRESS.step()
        score = None if zset is None else zset.score(member)
        if score is None:
            client.reply.null_array()
        else:
            longitude, latitude = geohash.decode(score)
            reply_position(client.reply, longitude, latitude)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("geoadd", -5, geoadd, WRITE | DENYOOM, "geo", KeySpec("RW update")),
    Command("geodist", -4, geodist, READONLY, "geo", KeySpec("RO access")),
    Command("geohash", -2, geohash_, READONLY, "geo", KeySpec("RO access")),
    Command("geopos", -2, geopos, READONLY, "geo", KeySpec("RO access")),
)
