"""The typed methods of clients and pipelines, a family of commands a file."""

from trivet_client.commands.acl import AclCommands
from trivet_client.commands.base import V
from trivet_client.commands.bitmaps import BitmapCommands
from trivet_client.commands.cluster import ClusterCommands
from trivet_client.commands.connections import ConnectionCommands
from trivet_client.commands.field_expiry import FieldExpiryCommands
from trivet_client.commands.geo import GeoCommands
from trivet_client.commands.hashes import HashCommands
from trivet_client.commands.hyperloglogs import HyperLogLogCommands
from trivet_client.commands.indexes import SearchCommands
from trivet_client.commands.json_documents import JsonCommands
from trivet_client.commands.keys import KeyCommands
from trivet_client.commands.lists import ListCommands
from trivet_client.commands.scripting import ScriptingCommands
from trivet_client.commands.server import ServerCommands
from trivet_client.commands.sets import SetCommands
from trivet_client.commands.sorted_sets import SortedSetCommands
from trivet_client.commands.sorting import SortCommands
from trivet_client.commands.stream_groups import StreamGroupCommands
from trivet_client.commands.streams import StreamCommands
from trivet_client.commands.strings import StringCommands

__all__ = ["Commands", "KeyCommands", "ServerCommands", "StringCommands"]


class Commands(
    AclCommands[V],
    BitmapCommands[V],
    ClusterCommands[V],
    ConnectionCommands[V],
    FieldExpiryCommands[V],
    GeoCommands[V],
    HashCommands[V],
    HyperLogLogCommands[V],
    JsonCommands[V],
    KeyCommands[V],
    ListCommands[V],
    ScriptingCommands[V],
    SearchCommands[V],
    ServerCommands[V],
    SetCommands[V],
    SortCommands[V],
    SortedSetCommands[V],
    StreamCommands[V],
    StreamGroupCommands[V],
    StringCommands[V],
):
    """All typed commands."""
