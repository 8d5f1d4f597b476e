"""The requests of a replica before the stream begins. Each waits for the reply to the one before.

    PING, AUTH, REPLCONF listening-port, REPLCONF ip-address, REPLCONF primary-id, REPLCONF capa,
    REPLCONF version, REPLCONF in-sync, PSYNC

Most errors of REPLCONF are ignored, because old primaries do not know it. `version` is for Valkey: to older replicas
it sends no hashes with expiring fields, but closes the connection instead. `primary-id` is Trivet's own: a new, empty
node can have the address of a failed primary. Without this check its replicas would delete their data.
(Redis: replication.c syncWithMaster.)
"""

from collections.abc import Callable
from typing import Final, final

from trivet_wire.replies import encode_command
from trivet_wire.server_secret import is_secret_login

NOT_ANSWERED: Final = 0
FULL_RESYNC: Final = 1
PARTIAL_RESYNC: Final = 2

# The error code for a replica that wants another node.
WRONG_NODE: Final = b"WRONGNODE"
# The third argument of PSYNC. The other node must become the primary.
FAILOVER: Final = b"FAILOVER"
# Only in Trivet: the other node is a replica of this one, and must send its newer data.
RECOVERY: Final = b"RECOVERY"
# Only in Trivet, and ignored by others: the data has writes beyond its offset. See History.torn_id().
TORN: Final = b"TORN"
# Capabilities that only Trivet reads. A replica whose keys have come from this address names their replication IDs
# after OWN_DATA, with commas. It adds KEEPS_DATA once it has got the answer KEEP_DATA.
OWN_DATA: Final = b"own-data="
KEEPS_DATA: Final = b"keeps-data"
# The answer to that of a primary that has started empty, and has had other data for too long to give them up.
KEEP_DATA: Final = b"NOMASTERLINK Can't SYNC: this master has started without the data that the replica has"
# In place of OWN_DATA: a sentinel has sent the replica here, and its keys are those of an earlier primary of the group.
EARLIER_DATA: Final = b"earlier-data"
# The answer of a restarted primary that copies the data of a replica first.
TAKES_NEWER_DATA: Final = b"NOMASTERLINK Can't SYNC while taking newer data from a replica"

# The version of Valkey whose snapshots Trivet reads.
VALKEY_VERSION: Final = b"9.0.0"
_PSYNC_ANSWER_WORDS: Final = 3


class HandshakeError(Exception):
    """The primary has refused the replica. The message is for the log."""


@final
class ReplicaIdentity:
    """The data that a replica sends about itself. `logins` is the result of login_requests().

    `primary_id` is the ID of its primary in the cluster, or empty.
    """

    def __init__(
        self, logins: list[list[bytes]], listening_port: int, announced_host: str, primary_id: str = ""
    ) -> None:
        self.logins: list[list[bytes]] = logins
        self.listening_port: int = listening_port
        self.announced_host: str = announced_host
        self.primary_id: str = primary_id


@final
class Handshake:
    """The handshake of a replica with its primary.

    `replication_id` is b"?" to request a full synchronization. `purpose` is empty, FAILOVER, TORN or
    RECOVERY. `outcome` is NOT_ANSWERED until the reply to PSYNC. Then it is FULL_RESYNC or PARTIAL_RESYNC,
    and `replication_id` is the primary's; after FULL_RESYNC, `offset` is the snapshot's.
    """

    def __init__(
        self, identity: ReplicaIdentity, replication_id: bytes, next_offset: int, purpose: bytes = b""
    ) -> None:
        self.outcome: int = NOT_ANSWERED
        self.replication_id: bytes = replication_id
        self.offset: int = next_offset
        self._requests: list[list[bytes]] = _requests(identity, replication_id, next_offset, purpose)
        self._last_request: bytes = b""
        self._has_sent_secret: bool = False
        self._check_answer: Callable[[bytes], None] | None = None

    def add_exchange(self, message: bytes, check_answer: Callable[[bytes], None]) -> None:
        """Send `REPLCONF in-sync message` before PSYNC. `check_answer` gets its reply, or an earlier WRONGNODE."""
        self._requests.insert(-1, [b"REPLCONF", b"in-sync", message])
        self._check_answer = check_answer

    def add_capability(self, word: bytes) -> None:
        for request in self._requests:
            if request[:2] == [b"REPLCONF", b"capa"]:
                request.extend([b"capa", word])

    def next_request(self) -> bytes:
        """Return the next request, encoded; empty if none is left."""
        if not self._requests:
            return b""
        request = self._requests.pop(0)
        self._last_request = request[0] if request[0] != b"REPLCONF" else request[1]
        self._has_sent_secret = is_secret_login(request)
        return encode_command(request)

    def has_sent_psync(self) -> bool:
        """Return whether the last request was PSYNC."""
        return self._last_request == b"PSYNC"

    def handle_reply(self, line: bytes) -> None:
        """Handle the reply to the last request: one line, without its CRLF. Raises HandshakeError."""
        # A primary without the command AUTH would quote the password.
        text = line.partition(b", with args")[0].decode(errors="replace")
        if self._last_request == b"in-sync" and line.startswith(b"-LOADING"):
            # With a password, PING gets NOAUTH instead of LOADING. If the load ended before PSYNC, the replica would
            # take this primary for one without synchronous replication, and never become a member on this link.
            raise HandshakeError(f"Primary cannot synchronize now: {text}")
        if self._check_answer is not None and (self._last_request == b"in-sync" or line.startswith(b"-" + WRONG_NODE)):
            self._check_answer(line)
        if self._last_request == b"PSYNC":
            self._handle_psync_reply(line, text)
        elif line.startswith(b"-") and self._last_request == b"PING":
            # A primary that cannot write its files still has its data, which only its replicas can save then.
            if not line.startswith((b"-NOAUTH", b"-NOPERM", b"-ERR operation not permitted", b"-MISCONF")):
                raise HandshakeError(f"Primary refused PING: {text}")
        elif self._has_sent_secret:
            if not line.startswith(b"-"):
                self._requests = [request for request in self._requests if request[0] != b"AUTH"]
        elif line.startswith(b"-") and self._last_request == b"AUTH":
            raise HandshakeError(f"Primary refused AUTH: {text}")
        elif line.startswith(b"-" + WRONG_NODE):
            raise HandshakeError(f"The primary has been replaced: {text}")

    def _handle_psync_reply(self, line: bytes, text: str) -> None:
        words = line.split(b" ")
        if words[0] == b"+FULLRESYNC" and len(words) == _PSYNC_ANSWER_WORDS and words[2].isdigit():
            self.outcome = FULL_RESYNC
            self.replication_id = words[1]
            self.offset = int(words[2])
        elif words[0] == b"+CONTINUE":
            self.outcome = PARTIAL_RESYNC
            if len(words) > 1:
                self.replication_id = words[1]
        elif line.startswith((b"-NOMASTERLINK", b"-LOADING")):
            raise HandshakeError(f"Primary cannot synchronize now: {text}")
        else:
            raise HandshakeError(f"Unexpected reply to PSYNC: {text}")


def _requests(identity: ReplicaIdentity, replication_id: bytes, next_offset: int, purpose: bytes) -> list[list[bytes]]:
    requests = [[b"PING"], *identity.logins]
    requests.append([b"REPLCONF", b"listening-port", b"%d" % identity.listening_port])
    if identity.announced_host:
        requests.append([b"REPLCONF", b"ip-address", identity.announced_host.encode()])
    if identity.primary_id:
        requests.append([b"REPLCONF", b"primary-id", identity.primary_id.encode()])
    requests.append([b"REPLCONF", b"capa", b"eof", b"capa", b"psync2"])
    requests.append([b"REPLCONF", b"version", VALKEY_VERSION])
    requests.append([b"PSYNC", replication_id, b"%d" % next_offset, *([purpose] if purpose else [])])
    return requests
