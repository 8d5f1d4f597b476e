"""A new command or option needs decisions that its row cannot make. These tests name the ones that are missing."""

import attrs

from tests.support.cluster_node import TestClusterNode
from trivet_client.core.order import is_repeatable
from trivet_client.options import Options
from trivet_client.urls import PARAMETERS
from trivet_node.command import ADMIN, READONLY, WRITE, Command
from trivet_proxy.machine import commands as proxy

# The client does not send these again after a lost reply, unless a receipt shows that they have not run.
SENT_ONCE = """
    acl|cat acl|genpass acl|whoami asking auth discard eval evalsha exec fcall hello multi quit readonly readwrite reset
    client|caching client|getname client|getredir client|id client|info client|no-touch client|reply client|setinfo
    client|setname client|tracking client|trackinginfo cluster|countkeysinslot cluster|getkeysinslot cluster|links
    cluster|myid cluster|myshardid cluster|shard-ids cluster|slot-stats cluster|timeline function|kill function|stats
    memory|doctor memory|malloc-stats memory|purge memory|stats psubscribe publish punsubscribe spublish ssubscribe
    subscribe sunsubscribe unsubscribe receipts|ack receipts|bookmarks receipts|close receipts|open receipts|resume
    receipts|since script|debug script|flush script|kill select unwatch wait waitaof watch
"""
# The proxy passes these on like writes.
LIKE_WRITES = """
    asking evalsha fcall ft.config|get ft.config|set memory|doctor memory|malloc-stats memory|purge memory|stats
    pfselftest publish spublish
"""
# These take objects, or only matter beside one.
NOT_IN_URLS = {"address_remap", "credentials", "credentials_refresh_s", "near_cache", "on_event", "tls"}


def undecided_commands() -> list[Command]:
    """Return the commands whose flags say neither that they read nor that they write."""
    rows = list(TestClusterNode().server.commands_with_subcommands())
    containers = {row.name.partition("|")[0] for row in rows if "|" in row.name}
    return [
        row
        for row in rows
        if row.flags & (READONLY | WRITE) == 0 and row.name not in containers and not row.name.endswith("|help")
    ]


def test_help_names_each_subcommand() -> None:
    node = TestClusterNode()
    missing = []
    for row in node.server.commands_with_subcommands():
        container, _, name = row.name.upper().encode().partition(b"|")
        if name and not any(line.partition(b" ")[0] == name for line in node.call(container, "HELP")):
            missing.append(row.name)
    # Redis leaves out this former name of REPLICAS too.
    assert missing == ["cluster|slaves"], "add these to `help` in their container's entry of docs.json"


def test_the_client_knows_whether_it_may_repeat_each_command() -> None:
    rows = [row for row in undecided_commands() if row.flags & ADMIN == 0]
    once = {row.name for row in rows if not is_repeatable(row.name.encode().split(b"|"))}
    assert once == set(SENT_ONCE.split()), "add a command to _REPEATABLE in core/order.py, or to SENT_ONCE"


def test_the_proxy_knows_the_kind_of_each_command() -> None:
    names = {row.name: row.name.partition("|")[0].encode() for row in undecided_commands()}
    plain = {name for name, first in names.items() if not proxy.is_special(first) and first not in proxy.READS}
    assert plain == set(LIKE_WRITES.split()), "add a command to the proxy's machine/commands.py, or to LIKE_WRITES"


def test_urls_take_each_option() -> None:
    missing = attrs.fields_dict(Options).keys() - PARAMETERS.keys()
    assert missing == NOT_IN_URLS, "add an option to PARAMETERS in urls.py, or to NOT_IN_URLS"
