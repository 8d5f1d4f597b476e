"""Asks each sentinel for the primary: regularly, and at once when the sentinel announces a promotion.

The proxy also gets the secret of the servers from them, so that it can still log in when the password has changed.
"""

import ssl
from collections.abc import Callable
from typing import Final

from trivet_proxy.config.settings import Config, ConfigError, save_secret
from trivet_proxy.machine.primary import OK, PrimaryChoice
from trivet_wire.addresses import Address
from trivet_wire.config_text import to_bytes, to_text
from trivet_wire.connection import Connection, Reply
from trivet_wire.failures import unwrap_group
from trivet_wire.host.host import Host
from trivet_wire.host.streams import Stream
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.host.tls import HandshakeError, LinkContext
from trivet_wire.reply_parsing import as_dict, info_fields
from trivet_wire.reply_reader import ErrorReply, checked
from trivet_wire.server_secret import SERVER_SECRET, login_requests

_POLL_S: Final = 0.5
_RETRY_S: Final = 0.2
_TIMEOUT_S: Final = 2.0
# How often a sentinel is asked for the secret: if it has one, and if it is Redis, older, or does not tell it.
_SECRET_POLL_MS: Final = 5000
_SECRET_REFUSED_MS: Final = 60_000
_EVENTS: Final = ("+switch-master", "+promoted-slave")
_FAILURES: Final = (OSError, TooSlowError, ErrorReply)
# A sentinel's status in PROXY INFO, by the beginning of its error. Anyone may read that, so it has no text of a server.
_REFUSALS: Final = {
    "NOAUTH": "login_refused",
    "WRONGPASS": "login_refused",
    "DENIED": "login_refused",
    "NOPERM": "no_permission",
    "ERR No such master": "unknown_name",
}


class SentinelWatcher:
    """Reports what one sentinel says to `choice`, and calls `on_report` after each attempt.

    The argument of that is the time for which the sentinel has waited for the primary's reply to a PING.
    """

    def __init__(
        self,
        host: Host,
        config: Config,
        tls: LinkContext,
        address: Address,
        *,
        choice: PrimaryChoice,
        on_report: Callable[[int], None],
    ) -> None:
        self._host = host
        self._config = config
        self._tls = tls
        self._address = address
        self._choice = choice
        self._on_report = on_report
        self._has_news = host.event()
        self._status = OK
        self._rival: str | None = None
        # The secret that this sentinel has named last, and when to ask again.
        self._secret = ""
        self._secret_due_ms = 0

    async def run(self) -> None:
        while True:
            try:
                with unwrap_group(*_FAILURES):
                    await self._watch()
            except _FAILURES as error:
                self._note_failure(error)
            self._on_report(0)
            await self._host.sleep(_RETRY_S)

    def _note_failure(self, error: Exception) -> None:
        status = _status_after(error)
        if status != self._status:
            name, problem = self._config.primary_name, str(error) or "no answer in time"
            self._host.log("warning", f"Sentinel {self._address} does not name the primary of {name}: {problem}")
        self._status = status
        self._choice.failed(self._address, status, self._host.monotonic_ms())

    async def _watch(self) -> None:
        async with await self._connect() as asking, await self._connect() as listening:
            questions, events = await self._log_in(asking), await self._log_in(listening)
            if self._choice.address is None and self._status == "unknown_name":
                await self._refuse_name_of_cluster(questions)
            async with self._host.open_nursery() as nursery:
                nursery.start_soon(self._listen, events)
                while True:
                    self._has_news = self._host.event()
                    with self._host.fail_after(_TIMEOUT_S):
                        await self._ask(questions)
                        await self._learn_secret(questions)
                    with self._host.cancel_scope(_POLL_S):
                        await self._has_news.wait()

    async def _connect(self) -> Stream:
        with self._host.fail_after(_TIMEOUT_S):
            sock = await self._host.connect(self._address.host, self._address.port, self._tls())
        return Stream(self._host, sock)

    async def _log_in(self, stream: Stream) -> Connection:
        connection = Connection(stream)
        config = self._config
        logins = login_requests(config.server_secret, config.sentinel_user, config.sentinel_pass)
        with self._host.fail_after(_TIMEOUT_S):
            refusal = await connection.log_in(logins)
        # While servers get their first password one by one, this sentinel may not need one yet.
        if refusal is not None and not str(refusal).startswith("ERR AUTH"):
            raise refusal
        return connection

    async def _learn_secret(self, connection: Connection) -> None:
        """Take the secret of the sentinel when that has a new one. A user with few rights is not given it."""
        config, now_ms = self._config, self._host.monotonic_ms()
        if now_ms < self._secret_due_ms or config.sentinel_user not in ("", "default"):
            return
        reply = await connection.call("SENTINEL", "CONFIG", "GET", SERVER_SECRET)
        match reply:
            case [_, bytes(found)]:
                secret = to_text(found)
            case _:
                self._secret_due_ms = now_ms + _SECRET_REFUSED_MS
                return
        self._secret_due_ms = now_ms + (_SECRET_POLL_MS if secret else 0)
        is_new, self._secret = secret not in ("", self._secret, config.server_secret), secret
        if is_new:
            config.server_secret = secret
            self._host.log("notice", f"Took {SERVER_SECRET} from sentinel {self._address}")
            self._save_secret()

    def _save_secret(self) -> None:
        try:
            if self._config.path is not None:
                save_secret(self._host.disk, self._config.path, self._config.server_secret)
        except OSError as error:
            advice = "After a restart, this proxy needs a valid sentinel-pass"
            self._host.log("warning", f"Cannot save {SERVER_SECRET} in {self._config.path}: {error.strerror}. {advice}")

    async def _refuse_name_of_cluster(self, connection: Connection) -> None:
        """Only INFO tells the names of whole clusters. If the user may not send it, the name stays unknown."""
        with self._host.fail_after(_TIMEOUT_S):
            info = await connection.call("INFO", "sentinel")
        clusters = info_fields(info).get("sentinel_clusters") if isinstance(info, bytes) else None
        if clusters and self._config.primary_name in clusters.split(","):
            self._refuse_cluster()

    def _refuse_cluster(self) -> None:
        """Raise ConfigError, because a shard has only some of the keys. A proxy that has had a primary goes on."""
        if self._choice.address is None:
            raise ConfigError(
                f"primary-name {self._config.primary_name} belongs to a cluster, but the proxy serves only a single "
                "primary. Connect to the cluster with a cluster client, such as trivet_client.ClusterClient. For "
                "Celery or rq, start servers without a cluster: trivet up --no-cluster --proxy --sync"
            )

    async def _listen(self, connection: Connection) -> None:
        """An event has no epoch, so it only causes a question. If SUBSCRIBE is refused, polling remains."""
        await connection.call("SUBSCRIBE", *_EVENTS)
        while True:
            await connection.receive()
            self._has_news.set()

    async def _ask(self, connection: Connection) -> None:
        # The leader of a failover shows the new epoch beside the old address for a while. Only the second question has
        # the new address then. In this order, an address is never older than its epoch.
        name = to_bytes(self._config.primary_name)
        fields = checked(await connection.call("SENTINEL", "MASTER", name))
        named = checked(await connection.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name))
        # Only the first choice depends on this. A user with few rights may get an error.
        replicas = await connection.call("SENTINEL", "REPLICAS", name) if self._choice.address is None else []
        try:
            rival = None if isinstance(replicas, ErrorReply) else _rival_among(replicas)
            epoch = int(as_dict(fields)[b"config-epoch"])
            silent_ms = int(as_dict(fields).get(b"last-ping-sent", 0))
            primary = Address(named[0].decode(), int(named[1]))
        except (LookupError, TypeError, ValueError, AttributeError) as error:
            raise ErrorReply("its reply is not that of a sentinel") from error
        if b"cluster-enabled" in as_dict(fields):
            self._refuse_cluster()
        if self._status != OK:
            self._status = OK
            self._host.log("notice", f"Sentinel {self._address} answers again")
        if rival and rival != self._rival:
            doubt = f"names {primary}, but {rival} is a primary, too. Only a majority of the sentinels counts"
            self._host.log("warning", f"Sentinel {self._address} {doubt}")
        self._rival = rival
        self._choice.report(self._address, primary, epoch, self._host.monotonic_ms(), sees_rival=bool(rival))
        self._on_report(silent_ms)


def _rival_among(replicas: Reply) -> str | None:
    """Return the name of a live replica that calls itself a primary, if there is one."""
    for fields in map(as_dict, replicas):
        if fields.get(b"role-reported") == b"master" and b"s_down" not in fields[b"flags"]:
            return to_text(fields[b"name"])
    return None


def _status_after(error: Exception) -> str:
    if isinstance(error, ErrorReply):
        return next((status for start, status in _REFUSALS.items() if str(error).startswith(start)), "bad_reply")
    is_of_tls = isinstance(error, (ssl.SSLError, HandshakeError)) and not isinstance(error, ssl.SSLEOFError)
    return "tls_failed" if is_of_tls else "unreachable"
