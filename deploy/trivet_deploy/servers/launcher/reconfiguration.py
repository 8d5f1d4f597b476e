"""Changes the files of a stopped cluster for other ports, another announced host, TLS or another password.

Nodes and sentinels save each other's addresses. All of these change before any server starts, so the copy of a cluster
never connects to its original. New files are written beside the old ones, and then renamed together with the folders.
"""

import errno
import re
from functools import partial
from pathlib import Path

import attrs

from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.folders import config_path, data_directory, edited, nodes_conf_path, write_private
from trivet_deploy.servers.launcher.plan import ClusterPlan, NodePlan, ServerPlan
from trivet_deploy.servers.launcher.renames import rename_all
from trivet_deploy.servers.launcher.state import ClusterState
from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.host.disk import TEMPORARY_PREFIX

# The directives with a host and a port, and the index of the host.
_HOST_INDEX = {
    "replicaof": 1,
    "sentinel monitor": 3,
    "sentinel monitor-cluster": 3,
    "sentinel cluster-shard": 4,
    "sentinel known-replica": 3,
    "sentinel confirmed-replica": 3,
    "sentinel missed-position": 3,
    "sentinel known-sentinel": 3,
}
# Servers save these options of their command line. The saved ones must not outlast a change.
_OF_ANNOUNCE = ("cluster-announce-ip", "replica-announce-ip", "sentinel announce-ip")
_OF_PASSWORD = ("requirepass", "masterauth", "sentinel sentinel-pass", "sentinel auth-pass")
# In the records of synchronous replication, which nodes and sentinels save as JSON.
_MEMBER_ADDRESS = re.compile(r'(?P<name>"address": ?)"(?P<host>[^"]*):(?P<port>\d+)"')
_NODE_ADDRESS = re.compile(r"(?m)^(?P<id>\w{40}) (?P<host>\S*?):\d+@(?P<bus_port>\d+)(?P<fields>\S*)")


def reconfigure(folder: Path, state: ClusterState, plan: ClusterPlan) -> None:
    """Change the cluster of `state` to `plan`, which has the same servers in the same order. Raises OSError."""
    if _saved_by_servers(plan) == _saved_by_servers(state.plan):
        return
    folder = folder.resolve()
    change = _Change(folder, state.plan, plan)
    moved = {folder / old.name: folder / new.name for old, new in change.servers.items() if old.name != new.name}
    for target in moved.values():
        if target.exists() and target not in moved:
            raise FileExistsError(errno.EEXIST, "a server needs this name; move it away", str(target))
    texts = change.texts() | {state_file.path_in(folder): state_file.encode(ClusterState(plan, state.formed, {}))}
    for path, text in texts.items():
        write_private(_pending(path), text)
    # A server can get the former name of another one.
    aside = [(source, _pending(target)) for source, target in moved.items()]
    rename_all(
        folder,
        [*((_pending(path), path) for path in texts), *aside, *((_pending(path), path) for path in moved.values())],
    )


def _saved_by_servers(plan: ClusterPlan) -> object:
    ports = [(server.port, plan.link_port(server)) for server in plan.own_servers]
    return ports, plan.options.announce, plan.options.password


def _files_with_members(directory: Path) -> list[Path]:
    """Return a node's state file and its votes, without the unfinished files that a crash has left."""
    paths = [*directory.glob("*.in-sync"), *directory.glob("*.votes")]
    return [path for path in paths if not re.match(rf"{TEMPORARY_PREFIX}\d+\.", path.name)]


def _pending(path: Path) -> Path:
    return path.with_name(f"{path.name}.new")


@attrs.frozen
class _Change:
    folder: Path
    old: ClusterPlan
    new: ClusterPlan

    @property
    def servers(self) -> dict[ServerPlan, ServerPlan]:
        """What each server becomes. The proxy comes last, and only one of the plans may have it."""
        return dict(zip(self.old.own_servers, self.new.own_servers, strict=False))

    @property
    def host(self) -> str:
        return self.new.options.announce or LOOPBACK

    def texts(self) -> dict[Path, str]:
        """Return the new contents of the servers' files, by their present paths."""
        texts = {}
        for server in self.servers:
            if (path := config_path(self.folder, server)).exists():
                texts[path] = edited(path, partial(self._directive, server))
            if isinstance(server, NodePlan) and (path := nodes_conf_path(self.folder, server, self.old)).exists():
                texts[path] = _NODE_ADDRESS.sub(self._node_address, path.read_text())
            for path in _files_with_members(data_directory(self.folder, server)):
                texts[path] = _MEMBER_ADDRESS.sub(self._member_address, path.read_text())
        return texts

    def _directive(self, server: ServerPlan, words: list[str]) -> list[str]:
        name = " ".join(words[: 2 if words[0] in ("sentinel", "user") else 1])
        has_new_password = self.old.options.password != self.new.options.password
        if name == "port":
            return [name, str(self.servers[server].port)]
        if name == "dir" and data_directory(self.folder, server) == self.folder / server.name:
            return [name, str(self.folder / self.servers[server].name)]
        if name == "sentinel vote":
            return [_MEMBER_ADDRESS.sub(self._member_address, word) for word in words]
        if name in _HOST_INDEX:
            index = _HOST_INDEX[name]
            return [*words[:index], *self._address(words[index : index + 2]), *words[index + 2 :]]
        if name == "user default" and has_new_password:
            password = self.new.options.password
            rules = [rule for rule in words if rule != "nopass" and not rule.startswith(("#", ">"))]
            return [*rules, f">{password}" if password else "nopass"]
        is_outdated = (name in _OF_ANNOUNCE and self.old.options.announce) or (
            name in _OF_PASSWORD and has_new_password
        )
        return [] if is_outdated else words

    def _address(self, words: list[str]) -> list[str]:
        """Return the new host and port for the old ones. Those of added nodes stay."""
        for old, new in self.servers.items():
            if words[1:] == [str(self.old.link_port(old))] and self.old.is_own_host(words[0]):
                is_same_host = self.old.options.announce == self.new.options.announce
                return [words[0] if is_same_host else self.host, str(self.new.link_port(new))]
        return words

    def _member_address(self, found: re.Match[str]) -> str:
        host, port = self._address([found["host"], found["port"]])
        return f'{found["name"]}"{host}:{port}"'

    def _node_address(self, found: re.Match[str]) -> str:
        """Return the new beginning of a line in nodes.conf."""
        for old, new in self.servers.items():
            if int(found["bus_port"]) == old.port + BUS_PORT_OFFSET and self.old.is_own_host(found["host"]):
                fields = re.sub(r",plain-port=\d+", "", found["fields"])
                port = new.port
                if self.new.options.tls:
                    port, fields = new.tls_port, f"{fields or ','},plain-port={new.port}"
                return f"{found['id']} {self.host}:{port}@{new.port + BUS_PORT_OFFSET}{fields}"
        return found[0]
