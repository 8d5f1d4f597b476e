"""A `Call` is one command with its slot and the state of its attempts. `CallMaker` makes it from a user's arguments."""

import enum
import hashlib
import math
from collections.abc import Sequence
from functools import lru_cache
from itertools import pairwise
from typing import Any, Final

from trivet_client.arguments import TEXT_TYPES, Argument, as_words, encode_argument, pack_command, pack_words
from trivet_client.core.command_table import KNOWN_COMMANDS, CommandInfo, CommandTable
from trivet_client.core.link import Link
from trivet_client.errors import CrossSlotError
from trivet_client.slots import SLOT_COUNT, key_slot
from trivet_client.topology import Topology, first_slots
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ErrorReply, Reply
from trivet_wire.units import MS_PER_S
from trivet_wire.waits import NAMES, SHORTEST_MS, Wait, wait_of

_CROSS_SLOT: Final = "CROSSSLOT Keys in request don't hash to the same slot"

# Commands that change the state of the connection, or depend on earlier commands of it.
_OWN_CONNECTION_COMMANDS: Final = frozenset(
    {b"MULTI", b"EXEC", b"DISCARD", b"WATCH", b"UNWATCH", b"WAIT", b"SELECT", b"AUTH", b"HELLO", b"RESET", b"QUIT"}
    | {b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE", b"UNSUBSCRIBE", b"PUNSUBSCRIBE", b"SUNSUBSCRIBE", b"MONITOR"}
    | {b"SYNC", b"PSYNC", b"REPLCONF", b"ASKING", b"READONLY", b"READWRITE", b"WAITAOF", b"SCRIPT DEBUG"}
    | {b"CLIENT " + each for each in (b"REPLY", b"TRACKING", b"CACHING", b"SETNAME", b"NO-EVICT", b"NO-TOUCH")}
)
_WITH_SUBCOMMANDS: Final = frozenset({b"CLIENT", b"CLUSTER", b"CONFIG", b"FUNCTION", b"SCRIPT"})
# Without a key, these can change any key.
_WRITES_TO_ANY_KEY: Final = frozenset(
    {"FLUSHALL", "FLUSHDB", "SWAPDB", "EVAL", "EVALSHA", "FCALL", "FT.DROPINDEX", "FT.DROP"}
)
# Their time can be far more than that of reading their keys once. MULTI stands for a transaction.
_LONG_COMMANDS: Final = frozenset(
    {"MULTI", "EVAL", "EVALSHA", "FCALL", "EVAL_RO", "EVALSHA_RO", "FCALL_RO", "KEYS", "SORT", "SORT_RO", "LCS"}
    | {"SUNION", "SUNIONSTORE", "SUNIONCARD", "SINTER", "SINTERSTORE", "SINTERCARD", "SDIFF", "SDIFFSTORE", "SDIFFCARD"}
    | {"ZUNION", "ZUNIONSTORE", "ZINTER", "ZINTERSTORE", "ZINTERCARD", "ZDIFF", "ZDIFFSTORE"}
)
_INDEX_COMMANDS: Final = frozenset(
    {b"FT.SEARCH", b"FT.AGGREGATE", b"FT.TAGVALS", b"FT.INFO", b"FT.CREATE", b"FT.ALTER", b"FT.DROPINDEX", b"FT.DROP"}
    | {b"FT.ALIASADD", b"FT.ALIASUPDATE", b"FT.ALIASDEL", b"FT.HYBRID", b"FT.CURSOR"}
)
# The default of `search-timeout`. The client does not ask the server for its setting.
_SEARCH_TIMEOUT_MS: Final = 10_000
_TIMEOUT_DIGITS_MAX: Final = 19


class Decision(enum.Enum):
    """The next step after an attempt."""

    # The outcome is final.
    RETURN = enum.auto()
    # The call can be sent at once, as after MOVED or ASK.
    RETRY_NOW = enum.auto()
    # No node can run it yet: it waits in a queue of `shards`.
    RETRY_LATER = enum.auto()


class Confirmation:
    """The replicas that must have a call's write (see `group_commit`). `reply` is that of WAIT, or 0 without one."""

    reply: Reply = 0

    def __init__(self, replicas: int, timeout_ms: int) -> None:
        self.replicas = replicas
        self.timeout_ms = timeout_ms


class Call:
    """One command. `slot` is None if any primary can run it. Defaults are in the class, so that a call is cheap."""

    reply_count = 1
    # The reply stays bytes with decode_responses.
    is_binary = False
    # The link may decode the reply. So the caller must pass the outcome to outcome_as_text().
    wants_text = False
    # For how long the server may rightly delay the reply.
    block_s = 0.0
    wait: Wait | None = None
    # The delay is for an index, not for another client. So a replica can run the call, if it only reads.
    waits_for_index = False
    # The source of an EVALSHA, if the client knows it.
    script: bytes | None = None
    # Do not send the call to a replica, even if it only reads.
    primary_only = False
    # Send the call only to this node, and do not retry it.
    node: Address | None = None
    # Retry the call on `node` after all, for as long as that node answers CLUSTERDOWN.
    waits_for_cluster = False
    # The node that an ASK error named. The call must follow ASKING there.
    asking_at: Address | None = None
    # One of the copies of a command for all primaries. They do not depend on each other.
    is_broadcast = False
    confirmation: Confirmation | None = None
    # WATCH leaves a state on its link, so it must borrow one.
    borrows = False
    # A key on another shard would do as well. So the call raises ShardSkipped in place of waiting for its shard.
    has_alternative = False
    # A blocking command that only shortens a pause. If no connection is free within its timeout, its reply is None.
    is_pause = False
    attempts = 0
    redirections = 0
    last_cause = ""
    # The reply to the latest attempt is lost, or that to any attempt.
    is_lost = False
    may_have_run = False
    # The node that an attempt may have kept busy until its link broke. No other node gets the call (rule B8).
    busy_node: Address | None = None
    # How many links to one node have broken in a row while it owed the reply.
    breaks = 0

    def __init__(self, words: tuple[Any, ...], slot: int | None, info: CommandInfo) -> None:
        self.words: tuple[Any, ...] = as_words(words)
        self.slot = slot
        self.info = info
        self.request = pack_words(self.words)
        self.decision = _UNSENT
        # The reply, or the exception to raise. It is final if the decision is RETURN.
        self.outcome: Any = None
        # The link of the latest attempt.
        self.link: Link | None = None

    @property
    def arguments(self) -> list[bytes]:
        return [encode_argument(word) for word in self.words]

    @property
    def name(self) -> str:
        return encode_argument(self.words[0]).decode(errors="replace").upper()

    @property
    def may_run_long(self) -> bool:
        return self.name in _LONG_COMMANDS

    @property
    def may_have_written(self) -> bool:
        return self.may_have_run and not self.info.reads_only

    @property
    def may_be_retried(self) -> bool:
        return self.node is None or (
            self.waits_for_cluster and not self.may_have_run and "CLUSTERDOWN" in self.last_cause
        )

    @property
    def sent_to(self) -> Address | None:
        return None if self.link is None else self.link.address

    @property
    def keys(self) -> list[bytes] | None:
        """The command's keys, or None if it can change any key."""
        if self.info.has_only_first_key:
            return [encode_argument(word) for word in self.words[1:2]]
        arguments = self.arguments
        keys = [arguments[position] for position in self.info.key_positions(arguments)]
        return None if not keys and self.name in _WRITES_TO_ANY_KEY else keys

    @property
    def keys_or_all(self) -> Sequence[bytes | None]:
        """The command's keys, in which None stands for all keys."""
        return [None] if (keys := self.keys) is None else keys

    def reply(self) -> Reply:
        """Return the outcome, or raise it if it is an error."""
        if isinstance(self.outcome, Exception):
            raise self.outcome
        return self.outcome

    def reply_from(self, replies: list[Reply]) -> Reply:
        """Return the call's reply, given the `reply_count` replies of the server."""
        return replies[0]

    def send_source(self) -> None:
        """Turn an EVALSHA into an EVAL, which also loads the script."""
        words = (self.name.replace("SHA", ""), self.script, *self.words[2:])
        self.words, self.request, self.script = words, pack_command(words), None

    def shorten_block(self, blocked_s: float) -> None:
        """Let the next attempt block only for the rest of the command's timeout."""
        if (self.wait is not None or self.waits_for_index) and self.block_s < math.inf:
            self.block_s = max(SHORTEST_MS / MS_PER_S, self.block_s - blocked_s)
            if self.wait is not None:
                self._continue(self.wait)

    def fix_ids(self, bookmark: bytes) -> None:
        """Let the next attempt of an XREAD read after the IDs that `$` has meant in this one."""
        if self.wait is not None and self.wait.reads_from_end():
            self.wait.fix_ids(bookmark)
            self._continue(self.wait)

    def _continue(self, wait: Wait) -> None:
        waited_ms = 0 if self.block_s == math.inf else wait.timeout_ms - round(self.block_s * MS_PER_S)
        self.request = pack_command(tuple(wait.after(waited_ms)))


_UNSENT: Final = Decision.RETRY_NOW
_EXEC: Final = pack_command(("EXEC",))
# By whether the transaction only reads.
_TRANSACTION_INFO: Final = {False: CommandInfo(()), True: CommandInfo((), frozenset({"readonly"}))}


class TransactionCall(Call):
    """MULTI, some commands and EXEC. They are sent and retried together, and the reply is that of EXEC."""

    def __init__(self, calls: Sequence[Call], slot: int | None) -> None:
        reads_only, requests = True, []
        for call in calls:
            if call.script is not None:
                call.send_source()
            reads_only &= call.info.reads_only
            requests.append(call.request)
        super().__init__(("MULTI",), slot, _TRANSACTION_INFO[reads_only])
        self.calls = calls
        self.primary_only = True
        self.reply_count = len(calls) + 2
        self.request = b"".join([self.request, *requests, _EXEC])

    @property
    def keys(self) -> list[bytes] | None:
        groups = [call.keys for call in self.calls]
        return None if None in groups else [key for keys in groups for key in keys or ()]

    def reply_from(self, replies: list[Reply]) -> Reply:
        if not isinstance(replies[-1], ErrorReply):
            return replies[-1]
        errors = [reply for reply in replies if isinstance(reply, ErrorReply)]
        if errors[0] is replies[0]:
            return ErrorReply(f"ERR the server has refused MULTI, so the commands ran one by one: {errors[0]}")
        # The first error says why EXEC was refused. The router must see it if it is one such as MOVED.
        cause = ErrorReply(str(errors[0]).removeprefix("EXECABORT Transaction discarded because of: "))
        if cause.code in RETRY_CODES or cause.code in ("MOVED", "ASK"):
            return cause
        return ErrorReply(f"EXECABORT Transaction discarded because of: {cause}")


class WaitCall(Call):
    """WAIT or WAITAOF at the end of a pipeline. Its reply counts only if it was sent with all commands before it."""

    def __init__(self, replicas: int, timeout_ms: int, local: int | None = None) -> None:
        command = ("WAIT",) if local is None else ("WAITAOF", local)
        super().__init__((*command, replicas, timeout_ms), None, KNOWN_COMMANDS[b"wait"])
        self.block_s = timeout_ms / 1000 or math.inf


# Errors after which the command has not run, and can run later or on another node.
RETRY_CODES: Final = frozenset({"CLUSTERDOWN", "TRYAGAIN", "LOADING", "MASTERDOWN", "READONLY", "UNBLOCKED"})
# These say that this attempt has not run. They say nothing about an earlier attempt whose reply was lost.
REFUSAL_CODES: Final = frozenset({"OOM", "BUSY", "MISCONF", "NOREPLICAS", "NOPERM", "NOAUTH", "NOSCRIPT", "EXECABORT"})


class CallMaker:
    """Makes the calls of one client. Servers that are not `clustered` accept keys of several slots in a command."""

    def __init__(self, clustered: bool) -> None:
        self.table = CommandTable(known=KNOWN_COMMANDS)
        self._clustered = clustered
        # The scripts of SCRIPT LOAD, by their SHA-1.
        self._scripts: dict[bytes, bytes] = {}
        # Commands whose only key is their first argument, and that need nothing else.
        self._simple: dict[Any, CommandInfo] = {}

    def call(self, words: tuple[Any, ...]) -> Call:
        """Return a call for a command.

        Raises CrossSlotError if its keys belong to several slots. Raises ValueError for a command that depends on the
        state of a connection, because all calls share the connections.
        """
        if len(words) > 1 and type(words[0]) in TEXT_TYPES and (info := self._simple.get(words[0])) is not None:
            key = words[1]
            return Call(words, key_slot(key if type(key) is str else encode_argument(key)), info)
        if not words:
            raise ValueError("a command needs a name")
        arguments = tuple(map(encode_argument, words))
        if needs_own_connection(arguments):
            raise ValueError(f"{full_name(arguments).decode()} needs a connection of its own: use connection()")
        info = self.table.info(arguments)
        call = Call(arguments, self.slot_of([arguments[index] for index in info.key_positions(arguments)]), info)
        self._add_particulars(call, arguments)
        is_special = info.blocks or call.is_binary or call.waits_for_index
        if info.has_only_first_key and self.table.describes(arguments[0]) and not is_special:
            self._simple[words[0] if isinstance(words[0], str) else arguments[0]] = info
        return call

    def script_call(self, name: str, sha: bytes, source: bytes, keys: Sequence[Any], values: Sequence[Any]) -> Call:
        """Return an EVALSHA or EVALSHA_RO that sends `source` to a node that lacks it."""
        words = (name, sha, len(keys), *keys, *values)
        call = Call(words, self.slot_of(keys), KNOWN_COMMANDS[name.lower().encode()])
        call.script = source
        return call

    def calls_to_primaries(self, words: tuple[Any, ...], topology: Topology) -> list[Call]:
        """Return a call for each primary. It has a slot, not an address, so that it follows a failover."""
        slots = first_slots(topology)
        calls = [self.call(words) for _ in topology.shards]
        for call, shard in zip(calls, topology.shards, strict=True):
            call.slot, call.primary_only, call.is_broadcast = slots[shard], True, True
        return calls

    def watch_call(self, keys: Sequence[Argument]) -> Call:
        call = Call(("WATCH", *map(encode_argument, keys)), self.slot_of(keys), KNOWN_COMMANDS[b"mget"])
        call.primary_only = call.borrows = True
        return call

    def slot_of(self, keys: Sequence[Argument]) -> int | None:
        """Return the one slot, or None if any primary will do. Raises CrossSlotError."""
        slots = {key_slot(key if type(key) is bytes else encode_argument(key)) for key in keys}
        if len(slots) > 1 and self._clustered:
            raise CrossSlotError(_CROSS_SLOT)
        return slots.pop() if len(slots) == 1 else None

    def _add_particulars(self, call: Call, arguments: tuple[bytes, ...]) -> None:
        name = full_name(arguments)
        if call.info.blocks:
            call.wait = wait_of(list(arguments))
            if call.wait is not None:
                call.block_s = call.wait.timeout_ms / MS_PER_S or math.inf
            elif name.lower() not in NAMES:
                # The client does not know where a module's command has its timeout.
                call.block_s = math.inf
        elif name in _INDEX_COMMANDS:
            call.block_s, call.waits_for_index = _index_wait_s(name, arguments), True
        elif name in (b"DUMP", b"FUNCTION DUMP"):
            call.is_binary = True
        elif name == b"PUBLISH" and len(arguments) > 1:
            # Any node would do, but on the subscribers' node the message does not depend on the cluster bus.
            call.slot = key_slot(arguments[1])
        elif name in (b"CLUSTER COUNTKEYSINSLOT", b"CLUSTER GETKEYSINSLOT") and b"".join(arguments[2:3]).isdigit():
            call.slot = int(arguments[2]) % SLOT_COUNT
        elif name in (b"EVALSHA", b"EVALSHA_RO") and len(arguments) > 1:
            call.script = self._scripts.get(arguments[1].lower())
        elif name == b"SCRIPT LOAD" and len(arguments) == 3:
            self._scripts[script_sha(arguments[2])] = arguments[2]
        elif name == b"SCRIPT FLUSH":
            self._scripts.clear()


# A recipe registers its scripts, and an application may make a recipe for each request.
@lru_cache(maxsize=64)
def script_sha(source: bytes) -> bytes:
    return hashlib.sha1(source, usedforsecurity=False).hexdigest().encode()


def full_name(arguments: Sequence[bytes]) -> bytes:
    """Return the name in capitals, with the subcommand if the client's tables tell these apart."""
    name = arguments[0].upper()
    return b" ".join(arguments[:2]).upper() if name in _WITH_SUBCOMMANDS else name


def needs_own_connection(arguments: Sequence[bytes]) -> bool:
    return full_name(arguments) in _OWN_CONNECTION_COMMANDS


def _index_wait_s(name: bytes, arguments: Sequence[bytes]) -> float:
    """Return the longest delay of one of the _INDEX_COMMANDS. It is infinite if the server sets no limit.

    Such a command can wait for the build of its index, or for other shards. So the client treats it as it treats BLPOP:
    the command borrows a link, and heartbeats show meanwhile whether the server lives.
    """
    options = [word.upper() for word in arguments[2:] if len(word) <= _TIMEOUT_DIGITS_MAX]
    if (name == b"FT.DROPINDEX" and b"DD" in options) or (name == b"FT.DROP" and b"KEEPDOCS" not in options):
        return math.inf
    # A field or a parameter can be named TIMEOUT too. Such a word only makes the client more patient.
    timeouts_ms = [int(value) for word, value in pairwise(options) if word == b"TIMEOUT" and value.isdigit()]
    if 0 in timeouts_ms:
        return math.inf
    # The limit holds for the wait, and again for the query.
    return 2 * max([_SEARCH_TIMEOUT_MS, *timeouts_ms]) / MS_PER_S
