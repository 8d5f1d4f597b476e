"""Starts the relay of a group (relay.py), and tells it the faults."""

import contextlib
import json
import socket
import threading
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import Any

import attrs
import msgspec

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.endpoint import Endpoint
from trivet_deploy.faults.exchanges import Exchange, Observer, Verdict
from trivet_deploy.faults.remote_observer import OwnerSide
from trivet_deploy.faults.rules import SHARED_HOST, Delays, LinkFaults, Rule, Upstream
from trivet_deploy.faults.traffic import Summary, WatchedServers
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.supervisor.owner import supervisor
from trivet_deploy.servers.supervisor.programs import Program
from trivet_wire.config_text import config_lines
from trivet_wire.process import linux

_TIMEOUT_S = 30.0
_POLL_INTERVAL_S = 0.002


def is_available() -> bool:
    """Return whether this system has a loopback address for servers behind the relay."""
    if not linux.IS_PORTABLE:
        return True
    with contextlib.suppress(OSError), socket.create_server((SHARED_HOST, 0), family=socket.AF_INET6):
        return True
    return False


class Links(LinkFaults):
    """A running relay. Methods raise LocalServerError."""

    def __init__(self, folder: Path) -> None:
        self._address_path = folder / "links.json"
        self._log_path = folder / "links.log"
        self._lock = threading.Lock()
        self._servers: dict[int, Upstream] = {}
        self._delays: Delays = {}
        self._rules: list[Rule] = []
        self._observing: OwnerSide | None = None
        self._endpoint: Endpoint | None = None
        self._tls_files: list[str] = []
        self._bridge: tuple[str | None, Sequence[int]] = None, ()
        program = Program("links", f"{__package__}.relay:main", (str(self._address_path),), self._log_path)
        (self._process,) = supervisor().start([program])

    def direct_host(self, port: int) -> str:
        return SHARED_HOST if linux.IS_PORTABLE else f"127.{port >> 8}.{port & 255}.1"

    def adapted(self, config: str, port: int, is_sentinel: bool) -> str:
        """The server listens behind the relay, and announces the relay."""
        host = self.direct_host(port)
        source = [] if host == SHARED_HOST else [("bind-source-addr", host)]
        announce = ("sentinel", "announce-ip", LOOPBACK) if is_sentinel else ("replica-announce-ip", LOOPBACK)
        return config.replace(config_lines(("bind", LOOPBACK)), config_lines(("bind", host), *source, announce), 1)

    def expect(self, ports: Mapping[int, bool]) -> None:
        with self._lock:
            self._servers |= {port: Upstream(port, self.direct_host(port), bus) for port, bus in ports.items()}
            self._send()

    def follow(self, pids: Mapping[int, int]) -> None:
        with self._lock:
            self._servers |= {port: attrs.evolve(self._servers[port], pid=pid) for port, pid in pids.items()}
            self._send()

    def accept_tls(self, certificate: Path, key: Path) -> None:
        with self._lock:
            self._tls_files = [str(certificate), str(key)]
            self._send()

    def open_bridge(self, host: str, sentinel_ports: Sequence[int]) -> None:
        """Let the relay listen at this address too. Call it before expect()."""
        self._bridge = host, sentinel_ports

    def open_endpoint(self, endpoint: Endpoint) -> None:
        with self._lock:
            self._endpoint = endpoint
            self._send()

    def endpoint_target(self) -> int:
        """Return the port of the node to which the endpoint leads now."""
        return int(self._ask("primary"))

    def set_delays(self, delays: Delays) -> None:
        with self._lock:
            self._delays = delays
            self._send()

    @property
    def rules(self) -> list[Rule]:
        return list(self._rules)

    def add(self, rule: Rule) -> None:
        with self._lock:
            self._rules.append(rule)
            self._send()

    def remove(self, rules: Iterable[Rule]) -> int:
        if not (ids := {rule.id for rule in rules}):
            return 0
        with self._lock:
            self._rules = [rule for rule in self._rules if rule.id not in ids]
            return sum(count for rule_id, count in self._send().items() if rule_id in ids)

    def observe(self, observer: Observer | None) -> None:
        if self._observing is not None:
            self._observing.close()
        self._observing = self.observer = None
        if observer is not None:
            with self._reported(), contextlib.ExitStack() as undo:
                control = undo.enter_context(self._request("observe"))
                # The relay confirms with one byte.
                control.recv(1)
                undo.pop_all()
            self._observing, self.observer = OwnerSide(control, observer), observer

    def release(self, exchange: Exchange, verdict: Verdict) -> None:
        exchange.release(verdict)

    def watch_traffic(self, layout: WatchedServers) -> Summary:
        """Watch the connections that clients open from now on. The next five methods are those of `Traffic`."""
        return self._order("watch", attrs.asdict(layout))

    def summary(self) -> Summary:
        return self._order("summary")

    def lose_reply(self, port: int, command: str) -> Summary:
        return self._order("lose", port, command)

    def hang(self, ports: Sequence[int]) -> Summary:
        return self._order("hang", ports)

    def keep_out(self, ports: Sequence[int]) -> Summary:
        return self._order("keep out", ports)

    def heal(self) -> Summary:
        return self._order("heal")

    def close(self) -> None:
        self.observe(None)
        self._process.kill()

    def _order(self, *order: object) -> Summary:
        return msgspec.convert(self._ask(order), Summary)

    def _send(self) -> dict[str, int]:
        message = {
            "servers": [attrs.asdict(server) for server in self._servers.values()],
            "delays": [[*ends, delay_ms] for ends, delay_ms in self._delays.items()],
            "rules": [attrs.asdict(rule) for rule in self._rules],
            "endpoint": self._endpoint and attrs.asdict(self._endpoint),
            "tls_files": self._tls_files,
            "bridge": self._bridge,
        }
        return dict(self._ask(message))

    def _ask(self, message: object) -> Any:
        with self._reported(), self._request(message) as control, control.makefile("rb") as reply:
            return json.load(reply)

    def _request(self, message: object) -> socket.socket:
        """Send a message, and return the connection on which the relay answers."""
        if not self._process.is_running():
            raise ProcessLookupError("it has ended")
        port, token = self._control
        with contextlib.ExitStack() as undo:
            control = undo.enter_context(socket.create_connection((LOOPBACK, port), _TIMEOUT_S))
            control.sendall(f"{token}\n{json.dumps(message)}\n".encode())
            undo.pop_all()
        return control

    @contextlib.contextmanager
    def _reported(self) -> Iterator[None]:
        try:
            yield
        except (OSError, ValueError) as error:
            log = self._log_path.read_text(errors="replace") if self._log_path.exists() else ""
            raise LocalServerError(f"the relay in front of the servers has failed: {error}\n{log}") from error

    @cached_property
    def _control(self) -> tuple[int, str]:
        """The port and the token for messages. The first use waits until the relay has started."""
        deadline = time.monotonic() + _TIMEOUT_S
        while not self._address_path.exists() and self._process.is_running() and time.monotonic() < deadline:
            time.sleep(_POLL_INTERVAL_S)
        port, token = json.loads(self._address_path.read_text())
        return port, token
