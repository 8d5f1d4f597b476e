"""A client for Trivet, Redis and Valkey: clusters, single servers, and groups that sentinels watch.

`ClusterClient`, `Client` and `SentinelClient` are the entries. In `trivet_client` they run on asyncio and trio, and in
`trivet_client.sync` they block. Inside, `core` makes all decisions and `shells` does the I/O.
"""

from trivet_client.client import BaseClient, Client, ClusterClient
from trivet_client.connection import Connection, open_connection
from trivet_client.core.health import Health, ShardHealth
from trivet_client.core.near_cache import CacheStatistics
from trivet_client.cursors import Rows
from trivet_client.errors import (
    AuthenticationError,
    ClientError,
    ClusterUnavailable,
    ConnectionLost,
    ConnectionRejected,
    CrossSlotError,
    DatabaseRefused,
    NoScriptError,
    ServerError,
    TransactionAborted,
    WatchError,
    WrongTypeError,
)
from trivet_client.events import (
    CallEnded,
    ConnectionFailed,
    CredentialsFailed,
    Event,
    Gap,
    Retry,
    ShardFailed,
    ShardRecovered,
    TopologyChanged,
)
from trivet_client.options import NearCache, OptionArguments, Options
from trivet_client.pipeline import Pipeline
from trivet_client.promise import Promise
from trivet_client.scripts import Script
from trivet_client.sentinel import SentinelClient
from trivet_client.slots import key_slot
from trivet_client.subscription import Message, Subscription
from trivet_client.topology import Shard, Topology
from trivet_client.transaction import Transaction
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ErrorReply

__all__ = [
    "BaseClient",
    "Client",
    "ClusterClient",
    "SentinelClient",
    "Pipeline",
    "Promise",
    "Transaction",
    "Script",
    "Rows",
    "Connection",
    "open_connection",
    "ErrorReply",
    "Subscription",
    "Message",
    "Address",
    "Options",
    "OptionArguments",
    "NearCache",
    "CacheStatistics",
    "Shard",
    "Topology",
    "Health",
    "ShardHealth",
    "key_slot",
    "Event",
    "CallEnded",
    "Retry",
    "TopologyChanged",
    "ConnectionFailed",
    "ShardFailed",
    "ShardRecovered",
    "Gap",
    "ClientError",
    "ServerError",
    "ConnectionRejected",
    "CredentialsFailed",
    "AuthenticationError",
    "DatabaseRefused",
    "CrossSlotError",
    "NoScriptError",
    "TransactionAborted",
    "WrongTypeError",
    "ClusterUnavailable",
    "ConnectionLost",
    "WatchError",
]
