"""The folder of each server in a cluster's folder, and its configuration file."""

import contextlib
import os
from collections.abc import Callable
from pathlib import Path

from trivet_deploy.model.info import MODE_SETTING, SYNC
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.plan import (
    ClusterPlan,
    NodePlan,
    ProxyPlan,
    ServerPlan,
    node_config,
    proxy_config,
    sentinel_config,
)
from trivet_wire.config_text import config_line, config_lines, file_text, lines_of, to_bytes, words_of
from trivet_wire.process.files import replace_file, temporary_path
from trivet_wire.server_secret import SERVER_SECRET, new_secret

_SECRET = "cluster-secret"
_SAVES_USERS = ("aclfile-auto-save", "yes")
_INHERITED = (_SECRET, "aof-history-", MODE_SETTING, "appendfsync")


def config_path(folder: Path, server: ServerPlan) -> Path:
    if isinstance(server, ProxyPlan):
        return folder / server.name / "proxy.conf"
    return folder / server.name / ("redis.conf" if isinstance(server, NodePlan) else "sentinel.conf")


def nodes_conf_path(folder: Path, node: NodePlan, plan: ClusterPlan) -> Path:
    given = {name.lower(): value for name, value in plan.options.settings}
    name = (_saved_settings(folder, node) | given).get("cluster-config-file", "nodes.conf")
    return data_directory(folder, node) / name


def data_directory(folder: Path, server: ServerPlan) -> Path:
    """Return the directory that the user has set, else the server's folder, also after `folder` was moved or copied."""
    own = folder / server.name
    named = Path(_saved_settings(folder, server).get("dir", own))
    is_former = named.name == server.name and (not named.exists() or state_file.is_other_cluster(named.parent, folder))
    return own if is_former else named


def server_secret_of(folder: Path, plan: ClusterPlan) -> str:
    """Return the secret in the servers' files, or a new one if they have none."""
    saved = (_saved_settings(folder, server).get(SERVER_SECRET) for server in plan.servers)
    return next(filter(None, saved), None) or new_secret()


def write_configuration(folder: Path, server: ServerPlan, plan: ClusterPlan, secret: str) -> None:
    """Write a server's file if it is missing. Else only correct `dir` and add what an earlier release has not written.

    Servers save their state there. `secret` is the result of server_secret_of().
    """
    path = config_path(folder, server)
    # This keeps other users from data and logs, also where they can enter the cluster's folder.
    path.parent.mkdir(mode=0o700, exist_ok=True)
    with contextlib.suppress(PermissionError):
        path.parent.chmod(0o700)
    if path.exists():
        directory = str(data_directory(folder, server))
        text = edited(path, lambda words: ["dir", directory] if words[0] == "dir" else words)
        if isinstance(server, NodePlan) and _SAVES_USERS[0] not in _saved_settings(folder, server):
            text = text.rstrip("\n") + "\n" + config_lines(_SAVES_USERS)
        if SERVER_SECRET not in _saved_settings(folder, server):
            text = text.rstrip("\n") + "\n" + config_lines((SERVER_SECRET, secret))
        if to_bytes(text) != path.read_bytes():
            replace_file(path, [to_bytes(text)])
        return
    if isinstance(server, NodePlan):
        text = node_config(server, plan, path.parent) + config_lines(
            _SAVES_USERS, *_inherited_settings(folder, plan).items()
        )
    elif isinstance(server, ProxyPlan):
        text = proxy_config(server, path.parent)
    else:
        text = sentinel_config(server, plan, path.parent)
    write_private(path, text + config_lines((SERVER_SECRET, secret)), durably=False)


def saved_mode(folder: Path, plan: ClusterPlan) -> str:
    """Return the replication mode in the nodes' files, where CONFIG REWRITE can change it. Empty if they name none."""
    return _typical_settings(folder, plan).get(MODE_SETTING, "").lower()


def _typical_settings(folder: Path, plan: ClusterPlan) -> dict[str, str]:
    """Return the saved settings of a node with the cluster's mode. A replica may be asynchronous on purpose."""
    saved = filter(None, (_saved_settings(folder, node) for node in plan.nodes))
    return max(saved, key=lambda each: (each.get(MODE_SETTING, "").lower() == SYNC, MODE_SETTING in each), default={})


def write_private(path: Path, text: str, durably: bool = True) -> None:
    """Write a new file that no other user can read."""
    temporary_path(path, os.getpid()).touch(mode=0o600)
    replace_file(path, [to_bytes(text)], durably=durably)


def edited(path: Path, edit: Callable[[list[str]], list[str]]) -> str:
    """Return the text of a configuration file after `edit` has replaced the words of each directive. [] deletes one."""
    lines = []
    for line in lines_of(file_text(path.read_bytes(), path)):
        words = words_of(line)
        if not words or words[0].startswith("#") or (changed := edit(words)) == words:
            lines.append(line)
        elif changed:
            lines.append(config_line(*changed))
    return "\n".join(lines)


def _inherited_settings(folder: Path, plan: ClusterPlan) -> dict[str, str]:
    """Return the bus secret, the history's limits and the durability of the other nodes, or those for the first.

    They are in the file and not on the command line, so that CONFIG REWRITE can save other values. A cluster of an
    earlier release has no history, and gets none.
    """
    if saved := _typical_settings(folder, plan):
        return {name: value for name, value in saved.items() if name.startswith(_INHERITED)}
    secret = {_SECRET: new_secret()} if plan.shape.is_cluster and plan.options.password else {}
    return secret | ({"aof-history-seconds": "3600"} if plan.shape.persistent else {})


def _saved_settings(folder: Path, server: ServerPlan) -> dict[str, str]:
    """Return the settings with one value in a server's file. Empty if it is missing."""
    path = config_path(folder, server)
    try:
        lines = lines_of(file_text(path.read_bytes(), path))
    except FileNotFoundError:
        return {}
    return {words[0].lower(): words[1] for words in map(words_of, lines) if words and len(words) == 2}
