"""Decides what the peer of a bus link must prove. cluster/secret.py exchanges the proofs.

    the node has       a peer must                                                            except
    cluster-secret     prove it
    only a password    prove server-secret, masterauth, or a password of the user `default`   on loopback
    neither            prove server-secret or be on loopback, unless protected-mode is off

A running cluster gets its password node by node. So a member that has never proven anything is admitted by its ID,
which a stranger does not know. Its first proof ends that for good. A required cluster-secret is demanded of every
member.

A link that has proven a password stays open when the password changes, as a client stays logged in.
"""

import contextlib
from typing import NamedTuple

from trivet_node.cluster.machine import ClusterMachine
from trivet_node.cluster.messages import decode_record
from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.state import SAVE_SOON
from trivet_node.server.state import Server
from trivet_node.shell.bus_link import BusLink
from trivet_wire.addresses import is_local_only, is_loopback
from trivet_wire.config_text import to_bytes


class _Terms(NamedTuple):
    secrets: list[bytes]
    needs_secret: bool
    needs_password: bool
    needs_loopback: bool


def _terms_of(server: Server) -> _Terms:
    config, default = server.config, server.users.default
    needs_login = server.users.needs_login()
    secrets = [to_bytes(each) for each in (config.cluster_secret, config.cluster_secret_previous) if each]
    needs_secret = bool(secrets) and config.cluster_secret_required
    passwords = [to_bytes(config.server_secret)]
    # A node with server-secret does not need its masterauth, which can therefore be a revoked password.
    is_revoked = config.masteruser in ("", "default") and not default.accepts(to_bytes(config.masterauth))
    if not (config.server_secret and is_revoked):
        passwords.append(to_bytes(config.masterauth))
    if needs_login and default.is_enabled:
        # ACL SETUSER can outdate requirepass, and an ACL file has only hashes.
        plain = to_bytes(config.requirepass)
        passwords += [plain if default.accepts(plain) else b"", *reversed(default.passwords)]
    return _Terms(
        # While a secret is introduced, the nodes without it still demand the password.
        secrets=secrets if needs_secret else list(dict.fromkeys(filter(None, secrets + passwords))),
        needs_secret=needs_secret,
        needs_password=config.cluster_secret_required and (needs_login or bool(config.masterauth)),
        needs_loopback=config.protected_mode and not needs_login,
    )


class BusGuard:
    def __init__(self, server: Server, machine: ClusterMachine) -> None:
        self._server = server
        self._machine = machine
        self._terms = _terms_of(server)

    def update(self) -> bool:
        """Read the settings and the users again. Return whether the open links need configure()."""
        before, self._terms = self._terms, _terms_of(self._server)
        return self._terms != before

    def configure(self, link: BusLink, now_ms: int) -> None:
        terms, is_local = self._terms, is_loopback(link.peer_host)
        # A local member is asked for the password, too, or it would stay one that has never proven it.
        is_required = terms.needs_secret or terms.needs_password or (terms.needs_loopback and not is_local)
        is_exempt = (is_local and not terms.needs_secret) or self._excuses(self._node_at(link))
        link.check.configure(terms.secrets, is_required, now_ms, is_exempt=is_exempt, lasts=not terms.needs_secret)

    def receive(self, link: BusLink, message: list[bytes], now_ms: int) -> None:
        """Give a message to the link's check. On an accepted link, only a message tells which member sends it."""
        link.check.receive(message, now_ms)
        if link.number < 0 and not link.check.is_open and len(message) > 1:
            with contextlib.suppress(ValueError):
                if self._excuses(self._machine.state.nodes.get(decode_record(message[1]).id)):
                    link.check.exempt(now_ms)

    def note_proof(self, link: BusLink) -> None:
        """Record that the peer has proven a secret. On a link from here, it may be another node at a reused address."""
        node = self._node_at(link)
        if link.number < 0 and node is not None and not node.has_proven:
            node.has_proven = True
            self._machine.state.todo |= SAVE_SOON

    def explain(self, problem: str) -> str:
        """Return the reason for a refusal with its remedy."""
        if self._terms.needs_secret:
            return f"{problem}. All nodes need the same cluster-secret"
        if self._terms.needs_password:
            return f"{problem}. All nodes need the same password, or else the same cluster-secret"
        return "this node is in protected mode. Give all nodes the same password, or set protected-mode no"

    def _node_at(self, link: BusLink) -> ClusterNode | None:
        known = self._machine.state.links.get(link.number)
        return None if known is None else known.node

    def _excuses(self, node: ClusterNode | None) -> bool:
        if node is None or node is self._machine.state.myself or node.is_handshaking() or node.has_proven:
            return False
        # Another machine cannot be a member that runs on this one.
        return not self._terms.needs_secret and not is_local_only(node.host)
