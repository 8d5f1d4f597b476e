"""The two ends of a bus link prove to each other that they know a secret. The secret itself is never sent.

    CHALLENGE nonce      once from each end. An end that requires the secret begins; the other only answers.
    PROOF hmac ...       for the first two secrets of the sender: HMAC-SHA256 of its role and both nonces

One common secret suffices. Until then, an end that requires it holds the messages of both directions.

- If neither end requires the secret, neither message is sent. An exempt peer is challenged, but need not pass.
- The end that has connected proves first. A stranger who connects gets no HMAC against which to test guesses.
- The role is part of the HMAC, so a proof cannot be sent back. The nonces bind it to this link.
- When settings change, the ends send new proofs over the open link. No message is lost.
- A proof that was on its way during such a change can be outdated. So an end whose settings have just changed does not
  close the link for a wrong proof, but waits for the next one.

Later messages are not signed: only TLS protects against somebody who can intercept connections.
"""

import hmac
from typing import Final, final

from trivet_wire.replies import encode_command

NONCE_BYTES: Final = 32
PROOF_TIMEOUT_MS: Final = 10_000
_CHALLENGE: Final = b"CHALLENGE"
_PROOF: Final = b"PROOF"
_PROOFS_MAX: Final = 2
# What a held message or one of its parts needs beside its bytes, roughly.
_OVERHEAD_BYTES: Final = 64


@final
class SecretCheck:
    """One end of a link. `nonce` is NONCE_BYTES random bytes.

    After configure() and receive(), the caller sends take_output() and handles take_messages(). It closes the link if
    problem() names one. While `is_open` is false, it gives its own messages to hold().
    """

    def __init__(self, is_initiator: bool, nonce: bytes) -> None:
        self.is_open: bool = True
        # Whether the peer has proven a secret that was valid at the time.
        self.was_proven: bool = False
        self._is_exempt: bool = False
        self._proof_lasts: bool = False
        self._is_initiator: bool = is_initiator
        self._nonce: bytes = nonce
        self._secrets: list[bytes] = []
        self._is_required: bool = False
        # The accepting end waits for a message, because the TLS handshake may not be complete before.
        self._may_send: bool = is_initiator
        self._has_challenged: bool = False
        self._peer_nonce: bytes = b""
        self._peer_proofs: list[bytes] | None = None
        self._sent_proofs: list[bytes] | None = None
        self._timeout_at_ms: int = 0
        self._is_configured: bool = False
        self._outdated_proofs_until_ms: int = 0
        self._problem: str = ""
        self._output: list[bytes] = []
        self._held_output: list[bytes] = []
        self._messages: list[list[bytes]] = []
        self._held_bytes: int = 0

    def configure(
        self, secrets: list[bytes], is_required: bool, now_ms: int, *, is_exempt: bool = False, lasts: bool = False
    ) -> None:
        """Apply the settings: when the link opens, and when they change. Without secrets, no peer can prove one.

        With `lasts`, a proof stays valid although either end changes its secrets.
        """
        if self._is_configured:
            self._outdated_proofs_until_ms = now_ms + PROOF_TIMEOUT_MS
        self._is_configured = True
        self._secrets = secrets
        self._is_required = is_required
        self._is_exempt = is_exempt
        self._proof_lasts = lasts
        self._advance(now_ms)

    def exempt(self, now_ms: int) -> None:
        """Admit the peer without a proof, until the next configure()."""
        self._is_exempt = True
        self._advance(now_ms)

    def passes(self, message: list[bytes]) -> bool:
        """Return whether a message of the peer can be handled at once. If not, give it to receive()."""
        if not self.is_open or not self._may_send or self._messages:
            return False
        return len(message) != 0 and message[0] not in (_CHALLENGE, _PROOF)

    def receive(self, message: list[bytes], now_ms: int) -> None:
        self._may_send = True
        kind = message[0] if message else b""
        if kind == _CHALLENGE:
            if self._peer_nonce or len(message) != 2 or len(message[1]) != NONCE_BYTES:
                self._problem = "its challenge is invalid"
            else:
                self._peer_nonce = message[1]
        elif kind == _PROOF:
            if not self._peer_nonce or len(message) > 1 + _PROOFS_MAX:
                self._problem = "its proof is invalid"
            else:
                self._peer_proofs = message[1:]
                if self._needs_proof() and now_ms >= self._outdated_proofs_until_ms and not self._is_proven():
                    self._problem = "it has another secret, or none"
        else:
            self._messages.append(message)
            self._held_bytes += sum([len(part) for part in message]) + _OVERHEAD_BYTES * (len(message) + 1)
        self._advance(now_ms)

    def hold(self, data: bytes) -> None:
        """Keep encoded messages until the peer has proven the secret."""
        self._held_output.append(data)
        self._held_bytes += len(data)

    def take_output(self) -> bytes:
        data = b"".join(self._output)
        self._output = []
        return data

    def take_messages(self) -> list[list[bytes]]:
        if not self.is_open:
            return []
        messages = self._messages
        self._messages = []
        return messages

    def problem(self, now_ms: int, held_max_bytes: int) -> str:
        """Return why the link must be closed, or ""."""
        if self.is_open or self._problem:
            return self._problem
        if self._held_bytes > held_max_bytes:
            return "too many messages wait for its proof"
        return "it has not proven the secret in time" if now_ms >= self._timeout_at_ms else ""

    def _advance(self, now_ms: int) -> None:
        if self._may_send and not self._has_challenged and (self._is_required or self._peer_nonce):
            self._has_challenged = True
            self._output.append(encode_command([_CHALLENGE, self._nonce]))
        is_proven = self._is_proven()
        self.was_proven = self.was_proven or is_proven
        if self._peer_nonce and (self._is_initiator or self._peer_proofs is not None):
            may_prove = self._is_initiator or is_proven
            proofs: list[bytes] = self._proofs(self._is_initiator)[:_PROOFS_MAX] if may_prove else []
            if self._sent_proofs is None or proofs != self._sent_proofs:
                self._sent_proofs = proofs
                self._output.append(encode_command([_PROOF, *proofs]))
        if self.is_open:
            self._timeout_at_ms = now_ms + PROOF_TIMEOUT_MS
        self.is_open = not self._problem and (is_proven or not self._needs_proof())
        if self.is_open:
            self._output += self._held_output
            self._held_output = []
            self._held_bytes = 0

    def _needs_proof(self) -> bool:
        return self._is_required and not self._is_exempt and not (self._proof_lasts and self.was_proven)

    def _is_proven(self) -> bool:
        given = self._peer_proofs
        if given is None:
            return False
        expected = self._proofs(not self._is_initiator)
        return any(hmac.compare_digest(one, other) for one in given for other in expected)

    def _proofs(self, of_initiator: bool) -> list[bytes]:
        role = b"trivet bus initiator" if of_initiator else b"trivet bus acceptor"
        nonces = self._nonce + self._peer_nonce if self._is_initiator else self._peer_nonce + self._nonce
        return [hmac.digest(secret, role + nonces, "sha256") for secret in self._secrets]
