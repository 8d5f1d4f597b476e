"""The table of all commands, in the order of COMMAND."""

from typing import Final

from trivet_node.command import Command
from trivet_node.commands.bitmaps import bitfields, bitmaps
from trivet_node.commands.cluster import cluster
from trivet_node.commands.connections import client, connection, pubsub, receipts, replconf, transactions
from trivet_node.commands.debug import debug
from trivet_node.commands.geo import geo
from trivet_node.commands.geo import searches as geo_searches
from trivet_node.commands.hashes import field_expiry, get_set_expiry, hashes
from trivet_node.commands.hashes import sampling as hash_sampling
from trivet_node.commands.json import arrays as json_arrays
from trivet_node.commands.json import describing as json_describing
from trivet_node.commands.json import get as json_get
from trivet_node.commands.json import scalars as json_scalars
from trivet_node.commands.json import writing as json_writing
from trivet_node.commands.keys import databases, dump, expiry, keys, migrate, objects, scan, scan_digests, sort
from trivet_node.commands.lists import blocking as list_blocking
from trivet_node.commands.lists import edits as list_edits
from trivet_node.commands.lists import lists
from trivet_node.commands.lists import moves as list_moves
from trivet_node.commands.lists import pops as list_pops
from trivet_node.commands.scripting import eval as script_eval
from trivet_node.commands.scripting import functions, scripts
from trivet_node.commands.search import aggregate as search_aggregate
from trivet_node.commands.search import config as search_config
from trivet_node.commands.search import definitions as search_definitions
from trivet_node.commands.search import hybrid as search_hybrid
from trivet_node.commands.search import queries as search_queries
from trivet_node.commands.server import (
    acl,
    aof,
    command,
    config,
    failover,
    hot_keys,
    latency,
    lolwut,
    memory,
    modules,
    monitor,
    replication,
    shutdown,
    slowlog,
    snapshots,
    time,
)
from trivet_node.commands.server import info as server_info
from trivet_node.commands.sets import algebra as set_algebra
from trivet_node.commands.sets import sampling as set_sampling
from trivet_node.commands.sets import sets
from trivet_node.commands.streams import claims as stream_claims
from trivet_node.commands.streams import deletion as stream_deletion
from trivet_node.commands.streams import groups as stream_groups
from trivet_node.commands.streams import info as stream_info
from trivet_node.commands.streams import pending as stream_pending
from trivet_node.commands.streams import reading as stream_reading
from trivet_node.commands.streams import streams
from trivet_node.commands.strings import bounded_increments, conditions, get_set, hyperloglog, increments, substrings
from trivet_node.commands.zsets import algebra as zset_algebra
from trivet_node.commands.zsets import blocking as zset_blocking
from trivet_node.commands.zsets import pops as zset_pops
from trivet_node.commands.zsets import ranges as zset_ranges
from trivet_node.commands.zsets import sampling as zset_sampling
from trivet_node.commands.zsets import zsets

COMMANDS: Final[list[Command]] = [
    *bitfields.COMMANDS,
    *bitmaps.COMMANDS,
    *cluster.COMMANDS,
    *client.COMMANDS,
    *connection.COMMANDS,
    *pubsub.COMMANDS,
    *receipts.COMMANDS,
    *transactions.COMMANDS,
    *debug.COMMANDS,
    *geo.COMMANDS,
    *geo_searches.COMMANDS,
    *field_expiry.COMMANDS,
    *get_set_expiry.COMMANDS,
    *hashes.COMMANDS,
    *hash_sampling.COMMANDS,
    *json_arrays.COMMANDS,
    *json_describing.COMMANDS,
    *json_get.COMMANDS,
    *json_scalars.COMMANDS,
    *json_writing.COMMANDS,
    *databases.COMMANDS,
    *dump.COMMANDS,
    *expiry.COMMANDS,
    *keys.COMMANDS,
    *migrate.COMMANDS,
    *objects.COMMANDS,
    *scan.COMMANDS,
    *scan_digests.COMMANDS,
    *sort.COMMANDS,
    *list_blocking.COMMANDS,
    *list_edits.COMMANDS,
    *lists.COMMANDS,
    *list_moves.COMMANDS,
    *list_pops.COMMANDS,
    *script_eval.COMMANDS,
    *functions.COMMANDS,
    *scripts.COMMANDS,
    *search_aggregate.COMMANDS,
    *search_config.COMMANDS,
    *search_definitions.COMMANDS,
    *search_hybrid.COMMANDS,
    *search_queries.COMMANDS,
    *command.COMMANDS,
    *config.COMMANDS,
    *failover.COMMANDS,
    *hot_keys.COMMANDS,
    *modules.COMMANDS,
    *server_info.COMMANDS,
    *time.COMMANDS,
    *latency.COMMANDS,
    *lolwut.COMMANDS,
    *memory.COMMANDS,
    *monitor.COMMANDS,
    *replication.COMMANDS,
    *replconf.COMMANDS,
    *shutdown.COMMANDS,
    *slowlog.COMMANDS,
    *acl.COMMANDS,
    *snapshots.COMMANDS,
    *aof.COMMANDS,
    *set_algebra.COMMANDS,
    *set_sampling.COMMANDS,
    *sets.COMMANDS,
    *stream_claims.COMMANDS,
    *stream_deletion.COMMANDS,
    *stream_groups.COMMANDS,
    *stream_info.COMMANDS,
    *stream_pending.COMMANDS,
    *stream_reading.COMMANDS,
    *streams.COMMANDS,
    *bounded_increments.COMMANDS,
    *conditions.COMMANDS,
    *get_set.COMMANDS,
    *hyperloglog.COMMANDS,
    *increments.COMMANDS,
    *substrings.COMMANDS,
    *zset_algebra.COMMANDS,
    *zset_blocking.COMMANDS,
    *zset_pops.COMMANDS,
    *zset_ranges.COMMANDS,
    *zset_sampling.COMMANDS,
    *zsets.COMMANDS,
]
