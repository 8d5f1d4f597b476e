"""A node and a sentinel with the settings that the entry point of the image gives them."""

from pathlib import Path

from tests.support.node import TestNode
from trivet_node.config.loading import load_config
from trivet_node.config.rewriting import rewrite
from trivet_node.server.connections.acl import load_configured_users
from trivet_node.system.config_files import read_config_files
from trivet_sentinel.config import state_file
from trivet_sentinel.shell.startup import read_sentinel
from trivet_wire.acl.file import user_lines
from trivet_wire.process.host import SystemHost


class Node:
    """A node between two starts of its container."""

    def __init__(self, volume, *options, **variables):
        self.path = volume.directory / "node.conf"
        arguments = volume.arguments("node", str(self.path), *options, **variables)
        self.config = load_config(arguments, read_config_files)
        self.config.appendonly = self.config.cluster_enabled = False
        self.config.replication_mode = "async"
        self.node = TestNode(self.config)
        self.node.host.acl_file = Path(self.config.aclfile).read_bytes() if self.config.aclfile else b""
        load_configured_users(self.node.server)
        self.users = self.node.server.users

    def run(self, *words):
        self.node.call("AUTH", "default", self.config.requirepass)
        assert self.node.call(*words) in (b"OK", 1)
        if self.config.aclfile:
            Path(self.config.aclfile).write_bytes(self.node.host.acl_file)

    def rewrite(self):
        users = [] if self.config.aclfile else user_lines(self.users, self.config.requirepass)
        self.path.write_text(rewrite(self.path.read_text(), self.config, users=users))


class Sentinel:
    def __init__(self, volume, **variables):
        self.path = volume.directory / "sentinel.conf"
        self.saved = read_sentinel(SystemHost(), volume.arguments("sentinel", str(self.path), **variables))
        self.saved.file.close()
        self.users, self.state = self.saved.users, self.saved.sentinel
        self.group = (self.state.groups | self.state.clusters)["trivet"].settings
        self.save()

    def save(self):
        lines = user_lines(self.users, self.state.options.requirepass)
        self.path.write_text(state_file.render(self.saved.config.lines, self.state, lines))
