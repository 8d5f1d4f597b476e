"""Configuration files, and the effects of CONFIG SET on sockets, the log and the process."""

import copy
import io
import socket
from collections.abc import Callable
from functools import partial
from pathlib import Path

from trivet_node.config.rewriting import rewrite, rewrite_users
from trivet_node.config.settings import USERS_MARK
from trivet_node.server.connections.clock import follow_jump
from trivet_node.server.drivers import ConfigControl
from trivet_node.server.state import Server
from trivet_node.server.synchronous import mode
from trivet_node.server.users import local
from trivet_node.shell.disk_worker import DiskWorker
from trivet_node.shell.process import NodeProcess
from trivet_node.shell.reactor import Reactor
from trivet_node.shell.sockets import open_tcp_listeners
from trivet_node.shell.tls import NodeTls
from trivet_wire.acl.file import user_lines
from trivet_wire.config_text import file_text, to_bytes
from trivet_wire.host.sockets import ListenError
from trivet_wire.host.tls import TlsError


class NodeConfig(ConfigControl):
    """Applies settings to the sockets, the log and the process."""

    def __init__(self, server: Server, reactor: Reactor, process: NodeProcess, tls: NodeTls) -> None:
        self._host = process.host
        self._disk = process.host.disk
        self._server = server
        self._config = server.config
        self._reactor = reactor
        self._worker = DiskWorker(process.host, reactor)
        self._process = process
        self._tls = tls
        self._claimed_snapshots: set[Path] = set()

    def claim_snapshot(self) -> str:
        """Keep other nodes from loading or replacing this node's snapshot. Return an error text, or an empty string.

        That also holds without save points, because each node loads the file, and SAVE writes it.
        """
        path = self._disk.absolute(self._config.dbfilename)
        if path not in self._claimed_snapshots and self._disk.claim_shared(path):
            return f"another node uses {path}. Give each node its own dir"
        self._claimed_snapshots.add(path)
        return ""

    def rewrite_file(self, every: bool = False) -> str:
        config = copy.copy(self._config)
        config.replication_mode = config.replication_mode if mode.is_chosen(self._server) else ""
        return self._edit_file(lambda text, users: rewrite(text, config, every, users))

    def rewrite_users(self) -> str:
        return self._edit_file(lambda text, users: rewrite_users(text, self._config, users))

    def _edit_file(self, edit: Callable[[str, list[str]], str]) -> str:
        path = Path(self._config.config_file)
        if not self._config.aclfile:
            local.expect_configured(self._server)
        try:
            text = file_text(self._disk.read(path), path) if self._disk.is_file(path) else ""
            config = self._config
            users = [] if config.aclfile else user_lines(self._server.users, config.requirepass, config.included_users)
            if not config.aclfile and (version := self._server.shared_users.saved_version()):
                users.append(USERS_MARK + version)
            self._worker.call(partial(self._disk.replace_file, path, [to_bytes(edit(text, users))]))
        except OSError as error:
            return error.strerror or str(error)
        if not self._config.aclfile:
            local.note_configured(self._server)
        return ""

    def tls_fields(self) -> list[tuple[str, str]]:
        return list(self._tls.contexts.info(self._host).items())

    def try_disk(self) -> None:
        with self._disk.open_nameless() as trial:
            self._disk.write_all(trial, [bytes(io.DEFAULT_BUFFER_SIZE)])

    def read_acl_file(self) -> bytes:
        return self._disk.read(Path(self._config.aclfile))

    def write_acl_file(self, text: bytes) -> str:
        try:
            self._worker.call(partial(self._disk.replace_file, Path(self._config.aclfile), [text]))
        except OSError as error:
            return error.strerror or str(error)
        return ""

    def apply(self, attributes: list[str]) -> tuple[str, str] | None:
        refusal = self._process.apply_settings(attributes, self._server.role.is_replica)
        if refusal is not None:
            return refusal
        # The steps that can fail, by the prefixes of their attributes. Each returns an error text or "".
        steps = {
            "dir": self._enter_directory,
            "dbfilename": self.claim_snapshot,
            "tls_": self._load_tls,
            "test_clock": self._move_clock,
        }
        for prefix, step in steps.items():
            causes = [attribute for attribute in attributes if attribute.startswith(prefix)]
            if causes and (failure := step()):
                return causes[0], failure
        causes = [attribute for attribute in attributes if attribute in ("port", "tls_port", "bind")]
        return self._replace_listeners(causes) if causes else None

    def _enter_directory(self) -> str:
        try:
            self._disk.enter(self._config.dir)
        except OSError as error:
            return error.strerror or str(error)
        self._config.dir = str(self._disk.absolute("."))
        return self.claim_snapshot()

    def _move_clock(self) -> str:
        if self._config.test_clock_offset_ms != 0 and not self._config.enable_test_clock:
            return "only nodes of the test kit can move their clock"
        follow_jump(self._server, self._process.clock.set_offset(self._config.test_clock_offset_ms))
        return ""

    def _load_tls(self) -> str:
        try:
            self._tls.load()
        except TlsError as error:
            self._host.log("warning", f"Failed to configure TLS: {error}")
            return "Unable to update TLS configuration. Check server logs."
        return ""

    def _replace_listeners(self, causes: list[str]) -> tuple[str, str] | None:
        # Close the old sockets first: the new ones may need the same port.
        self._reactor.stop_listening(socket.AF_INET, socket.AF_INET6)
        try:
            listeners = open_tcp_listeners(self._host, self._config, self._tls)
        except ListenError as error:
            self._host.log("warning", f"Cannot listen on {error}. Choose another port or bind address.")
            related = (each for each in causes if each == "bind" or getattr(self._config, each) == error.port)
            cause = next(related, causes[0])
            if cause == "bind":
                return cause, "Failed to bind to specified addresses."
            return cause, "Unable to listen on this port. Check server logs."
        for listener in listeners:
            self._reactor.listen(listener)
        return None
