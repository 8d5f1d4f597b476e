"""Simulated nodes with a history, their data at a moment, and what a restore makes of their files."""

import tempfile
from pathlib import Path

from trivet_deploy.admin.backup.contents import RdbFile
from trivet_deploy.admin.undo.history import open_history
from trivet_deploy.admin.undo.rebuilding import rebuild
from trivet_deploy.internal.selftest.system import Deployment
from trivet_node.search.catalog import Catalog
from trivet_node.values.types import mix_value
from trivet_wire.slots import key_slot


class Reports:
    def __init__(self):
        # The name, the size and the progress of each.
        self.steps = []
        self.notes = []

    def begin(self, step, total_bytes):
        self.steps.append([step, total_bytes, 0])

    def advance(self, size_bytes):
        self.steps[-1][2] += size_bytes

    def notify(self, text):
        self.notes.append(text)


def with_history(shards=0, replicas=1, sentinels=0, mode="async", appendfsync="everysec"):
    settings = {"aof-history-seconds": 3600, "cluster-databases": 2}
    return Deployment(shards, replicas, sentinels, mode, appendfsync, settings)


def now_ms(system):
    return system.operator.clock.unix_us() // 1000


def library(name, result=1):
    return f"#!lua name={name}\nredis.register_function('{name}', function() return {result} end)"


def copy_disks(nodes, directory):
    """Return a new directory with one for each node."""
    root = Path(tempfile.mkdtemp(dir=directory))
    for node in nodes:
        for name, data in node.storage.files().items():
            (root / node.name / name).parent.mkdir(parents=True, exist_ok=True)
            (root / node.name / name).write_bytes(data)
    return root


def history_of(nodes, directory):
    return open_history([copy_disks(nodes, directory)], Reports())


def data_in_memory(*primaries):
    """Return what clients of these nodes see: digest and expiry time by database and key, functions and indexes."""
    data = {}
    for node in primaries:
        for database in node.server.keyspace.used_databases():
            for key, value in database.table.items():
                if node.server.cluster is None or _answers_for(node, primaries, database.index, key):
                    data[database.index, key] = mix_value(0, value), database.expires_at_ms(key)
    codes = [code for node in primaries for code in node.server.scripts.libraries.codes()]
    return data | _definitions(codes, [node.server.search.catalog.entries() for node in primaries])


def _answers_for(node, primaries, database, key):
    slot = key_slot(key)
    claimants = [each for each in primaries if each.state.shard_slots() >> slot & 1]
    owner = max(claimants, key=lambda each: each.state.shard_primary(each.state.myself).config_epoch, default=node)
    is_sent_on = slot in owner.state.table.migrating and owner.server.keyspace.database(database).find_raw(key) is None
    return node is owner or is_sent_on


def restored_data(history, moment, directory, reports=None):
    """Return the same as data_in_memory(), from the files that a restore would send."""
    reports = reports or Reports()
    data, codes, catalogs = {}, [], []
    for path, slots in rebuild(history.plan(moment), directory, reports):
        reports.begin("Verifying", None)
        file = RdbFile(path, reports)
        for database, key, value, expires_at_ms in (record for batch in file.batches() for record in batch):
            assert (database, key) not in data
            assert slots >> key_slot(key) & 1
            data[database, key] = mix_value(0, value), expires_at_ms
        codes += file.libraries
        catalogs.append(file.search_entries)
    return data | _definitions(codes, catalogs)


def _definitions(codes, catalogs):
    merged = Catalog(keeps_tombstones=True)
    for entries in catalogs:
        merged.store(merged.newer_among(entries))
    return {"functions": set(codes), "indexes": merged.requests()}
