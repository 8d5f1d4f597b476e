"""Which primary owns which slots. A server without cluster mode counts as the owner of all.

If two layouts are equal, no slot has changed its owner between them and no primary has restarted: a node that gets a
slot back has a new epoch, and a restarted one has a new run ID.
"""

import contextlib
import itertools
import math
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final, TypeVar

import attrs
import trio

from trivet_client import Options
from trivet_deploy.admin.backup.reporting import BackupError, Reporter, TemporaryError, errors_of, is_temporary
from trivet_deploy.admin.cluster.transfers import Advances, Transfer, transfer_in
from trivet_deploy.admin.queries.connection import ConnectionPool, ServerConnection
from trivet_deploy.admin.queries.sampling import ask_if_proxy, ask_info, ask_node
from trivet_deploy.model import readiness
from trivet_deploy.model.cluster_nodes import NodeView
from trivet_deploy.model.info import is_no_member, is_waiting, key_counts, member_addresses, unix_ms
from trivet_deploy.model.sample import NodeSample
from trivet_node.cluster.slots import range_of_slots
from trivet_node.persistence.rdb_reader import Record
from trivet_wire.addresses import Address, parse_address
from trivet_wire.connection import Argument, Connection, ErrorReply, Reply, connect
from trivet_wire.reply_reader import checked
from trivet_wire.slots import SLOT_COUNT

ALL_SLOTS: Final = range_of_slots(0, SLOT_COUNT - 1)
# How long a server may be silent during a transfer. It is the default of repl-timeout.
TRANSFER_TIMEOUT_S: Final = 60.0
_REPLY_TIMEOUT_S: Final = 10.0
# The first contact is not repeated. Later logins keep the client's short limit, so that a retry soon sees a failover.
_FIRST_LOGIN_TIMEOUT_S: Final = 8.0
_RETRY_DELAY_S: Final = 0.5
# A failover or a restart ends a primary's wait within this time. A longer wait needs an operator.
_WAIT_PATIENCE_S: Final = 5.0

T = TypeVar("T")


@attrs.frozen
class Primary:
    """A primary. `slots` has a bit for each of its slots, and `info` the fields of INFO."""

    address: Address
    slots: int
    epoch: int
    run_id: str
    info: dict[str, str] = attrs.field(eq=False)

    def key_counts(self) -> dict[int, int]:
        """Return the number of keys in each database that has some."""
        return key_counts(self.info)


class _Loading(TemporaryError):
    def __init__(self, address: Address, transfer: Transfer) -> None:
        super().__init__(f"{address} is loading")
        self.address = address
        self.transfer = transfer


class _WaitingMember(TemporaryError):
    """A primary serves no keys, but has all acknowledged writes unless the sentinels have replaced it."""


async def open_for_transfer(address: Address, options: Options) -> Connection:
    """Return a plain connection, which needs far less time for each reply than that of the client.

    Raises ErrorReply, or one of UNREACHABLE.
    """
    connection = await connect(address, TRANSFER_TIMEOUT_S, options.tls)
    try:
        if options.username or options.password:
            with trio.fail_after(TRANSFER_TIMEOUT_S):
                checked(await connection.call("AUTH", options.username or "default", options.password or ""))
    except BaseException:
        connection.close_now()
        raise
    return connection


def has_each_slot_once(parts: Iterable[int]) -> bool:
    seen = 0
    for slots in parts:
        if seen & slots:
            return False
        seen |= slots
    return seen == ALL_SLOTS


class Servers:
    """The cluster of the node at `entry`, or that server alone. All methods raise BackupError."""

    def __init__(self, entry: Address, options: Options) -> None:
        self.options = attrs.evolve(options, protocol=2)
        # The addresses to ask for the layout. A node that fails goes to the end.
        self._entries = [entry]
        self._connections = ConnectionPool(self.options, _REPLY_TIMEOUT_S)
        self._takes_waiting = False

    async def aclose(self) -> None:
        await self._connections.close()

    async def call(self, address: Address, *arguments: Argument) -> Reply:
        with errors_of(address):
            return await self._connections.get(address).call(*arguments)

    async def call_all(self, address: Address, requests: Sequence[Sequence[Argument]]) -> list[Reply]:
        """Return the replies, errors included."""
        with errors_of(address):
            return await self._connections.get(address).call_all(requests)

    async def call_for_keys(self, address: Address, records: list[Record], *command: Argument) -> list[Reply]:
        """Return the reply to a command for each key in its database. Errors are included, except temporary ones."""
        replies: list[Reply] = []
        for database, group in itertools.groupby(records, key=lambda record: record[0]):
            requests = [(*command, record[1]) for record in group]
            replies += (await self.call_all(address, [("SELECT", database), *requests, ("SELECT", 0)]))[1:-1]
        if (error := next(filter(is_temporary, replies), None)) is not None:
            raise TemporaryError(f"{address} replied: {error}")
        return replies

    async def now_ms(self, address: Address) -> int:
        """Return the Unix time of a server. The clock of the target decides which keys have expired."""
        return unix_ms(await self.call(address, "TIME"))

    async def layout(self) -> list[Primary]:
        """Return the primaries, also those without slots. Raises TemporaryError unless they agree on all owners."""
        try:
            entry = await self._sample(self._connections.get(self._entries[0]))
            return [_primary(node) for node in (await self._primaries(entry.known) if entry.known else [entry])]
        except TemporaryError:
            self._entries.append(self._entries.pop(0))
            raise

    async def confirm(self, layout: list[Primary]) -> list[Primary]:
        """Return `layout` with the present INFO. Raises TemporaryError if it has changed."""
        present = await self.layout()
        if present != layout:
            raise TemporaryError("slots have moved, or a primary has been replaced")
        return present

    async def retry(
        self,
        attempt: Callable[[list[Primary]], Awaitable[T]],
        timeout_s: float,
        reporter: Reporter,
        *,
        only_reads: bool = False,
    ) -> T:
        """Call `attempt` with the layout until it succeeds. None starts later than `timeout_s` after the first failure.

        A primary that loads its files gets any time, while it advances.
        If the entry does not answer at first, its address is probably wrong. That fails without a retry, and so does a
        shard that no failover can bring back.
        With `only_reads`, the layout can have members that have kept waiting for their sentinels for some seconds.
        """
        await self._avoid_ping_at_proxy()
        patient = attrs.evolve(self.options, connect_timeout_s=_FIRST_LOGIN_TIMEOUT_S)
        async with ConnectionPool(patient, _REPLY_TIMEOUT_S) as pool:
            await self._sample(pool.get(self._entries[0]), ask_info)
        deadline_s = patience_ends_s = math.inf
        advances = Advances()
        reason = ""
        while True:
            try:
                layout = await self.layout()
                if reason:
                    # Attempts are expensive for the servers, so the next one waits until the changes end.
                    await trio.sleep(_RETRY_DELAY_S)
                    layout = await self.confirm(layout)
                return await attempt(layout)
            except TemporaryError as error:
                if not reason:
                    await self._require_members()
                if isinstance(error, _Loading):
                    error.transfer.show(reporter.meter, str(error.address))
                    if advances.note(str(error.address), error.transfer.done):
                        deadline_s = math.inf
                deadline_s = min(deadline_s, trio.current_time() + timeout_s)
                if only_reads and isinstance(error, _WaitingMember):
                    patience_ends_s = min(patience_ends_s, deadline_s, trio.current_time() + _WAIT_PATIENCE_S)
                    if trio.current_time() >= patience_ends_s:
                        self._takes_waiting = True
                        continue
                if trio.current_time() >= deadline_s:
                    raise BackupError(f"{error}; gave up after {timeout_s:g} s") from error
                if str(error) != reason:
                    reason = str(error)
                    reporter.notify(f"Retrying: {reason}")
            await trio.sleep(_RETRY_DELAY_S)

    async def _avoid_ping_at_proxy(self) -> None:
        """Without a login, a connection begins with PING, which a proxy holds while its primary serves no keys."""
        if self.options.username or self.options.password or not await ask_if_proxy(self._entries[0], self.options):
            return
        await self._connections.close()
        # A user without a password accepts any.
        self.options = attrs.evolve(self.options, username="default", password="")
        self._connections = ConnectionPool(self.options, _REPLY_TIMEOUT_S)

    async def _require_members(self) -> None:
        """Raise BackupError if a node waits for the members of its synchronous shard, and none of them answers."""
        for address in self._entries:
            info = await self._replication_of(address)
            if info.get("sync_state") == "waiting" and is_no_member(info):
                members = [each for each in member_addresses(info) if each != str(address)]
                if members and not any([await self._replication_of(parse_address(each)) for each in members]):
                    raise BackupError(
                        f"the shard of {address} waits for {' or '.join(members)}, because no running node is sure to "
                        "have all its writes. Start that node, or follow the advice of `trivet cluster check`"
                    )

    async def require_no_successor(self, primary: Primary) -> None:
        """Raise TemporaryError if another member has become the primary in a later version of the shard."""
        version = int(primary.info["sync_record_version"])
        for member in member_addresses(primary.info):
            info = await self._replication_of(parse_address(member))
            if info.get("role") == "master" and int(info.get("sync_record_version", 0)) > version:
                raise TemporaryError(f"{member} has replaced the primary {primary.address}")

    async def _replication_of(self, address: Address) -> Mapping[str, str]:
        """Return the node's INFO replication, or no fields if it does not answer."""
        with contextlib.suppress(TemporaryError), errors_of(address):
            return (await ask_info(self._connections.get(address), "replication")).info
        return {}

    async def _sample(
        self, server: ServerConnection, ask: Callable[[ServerConnection], Awaitable[NodeSample]] = ask_node
    ) -> NodeSample:
        address = server.address
        with errors_of(address):
            try:
                node = await ask(server)
            except ErrorReply as error:
                # While Redis 7.0 loads, it does not tell its cluster.
                if error.code == "LOADING" and (transfer := transfer_in((await ask_info(server)).info)):
                    raise _Loading(address, transfer) from error
                raise
        if "sentinel_masters" in node.info:
            raise BackupError(f"{address} is a sentinel; give the address of a node")
        if ask is ask_node and node.is_primary and (transfer := transfer_in(node.info)):
            raise _Loading(address, transfer)
        if ask is ask_node and node.is_primary and is_waiting(node.info):
            problem = f"{address} serves no keys: {node.info.get('sync_reason')}"
            if is_no_member(node.info):
                # It can lack acknowledged writes.
                raise TemporaryError(problem)
            if not self._takes_waiting:
                raise _WaitingMember(problem)
        return node

    async def _primaries(self, known: Sequence[NodeView]) -> list[NodeSample]:
        self._entries += [node.address for node in known if node.is_usable and node.address not in self._entries]
        if problem := readiness.owner_problem(known):
            raise TemporaryError(problem)
        listed = [node for node in known if node.is_usable and not node.is_replica]
        listed.sort(key=lambda node: (node.ranges[-1:], node.id))
        primaries = [await self._sample(self._connections.get(node.address)) for node in listed]
        if problem := readiness.slots_problem(known, primaries):
            raise TemporaryError(problem)
        has_waiting = any(is_waiting(node.info) for node in primaries)
        for entry, node in zip(listed, primaries, strict=True):
            if not (node.is_primary and node.view and node.view.id == entry.id):
                raise TemporaryError("the nodes disagree about the owners of slots")
            if node.view.open_slots():
                raise TemporaryError(
                    f"{entry.name} has half moved slots (`trivet cluster rebalance` finishes the move)"
                )
            # A shard that waits can take the whole cluster down, but each primary still has its data.
            if not has_waiting and (problem := readiness.node_problem(node)):
                raise TemporaryError(f"{entry.name} {problem}")
        return primaries


def _primary(node: NodeSample) -> Primary:
    slots = sum(itertools.starmap(range_of_slots, node.view.ranges)) if node.view else ALL_SLOTS
    return Primary(
        node.address, slots, node.view.epoch if node.view else 0, node.info.get("run_id", ""), dict(node.info)
    )
