"""The state files of synchronous replication in the folder of a stopped cluster.

A node with copied files is no member, because its shard may have newer writes. If all nodes are copies, the cluster
was copied as a whole, and no node has newer writes. Then the members that had all their data on disk stay members.
"""

from pathlib import Path

import attrs

from trivet_deploy.servers.launcher.folders import data_directory, write_private
from trivet_deploy.servers.launcher.plan import ClusterPlan, ServerPlan
from trivet_deploy.servers.launcher.renames import rename_all
from trivet_node.server.synchronous.machine.identity import encode_state, parse_state
from trivet_wire.process.linux import directory_id


def state_paths(folder: Path, server: ServerPlan) -> list[Path]:
    return sorted(data_directory(folder, server).glob("*.in-sync"))


def adopt_copy(folder: Path, plan: ClusterPlan) -> bool:
    """Keep the members if the whole cluster is a copy. Return whether that has changed a file. Raises OSError."""
    if plan.added:
        return False
    texts = {}
    for node in plan.own_nodes:
        try:
            (path,) = state_paths(folder, node)
            (files,) = (one for one in path.parent.iterdir() if one.is_dir() and path.name.startswith(f"{one.name}-"))
            saved = parse_state(path.read_text())
        except ValueError:
            return False
        files_id = directory_id(str(files))
        if files_id == saved.files_id:
            return False
        if saved.is_durable and saved.record is not None and saved.record.members:
            texts[path] = encode_state(attrs.evolve(saved, files_id=files_id))
    for path, text in texts.items():
        write_private(path.with_suffix(".new"), text)
    rename_all(folder, [(path.with_suffix(".new"), path) for path in texts])
    return bool(texts)
