"""What a coordinator asks, and in which order. jobs.py runs these generators.

fan_out()      Each slot must be answered for exactly once, and all answers must be for one version of the index. The
               coordinator asks the owners that it knows, and asks again for the slots that remain.

               A slot that moves key by key has three steps. The source answers for its keys, and names them. The target
               answers for the others. The source confirms that its marks have stayed the same, so that keys can only
               have gone from it to the target. A key that has moved between the two answers is among those named.

query()        A fan_out() for a query. The shards make no rows for a cursor that keeps only keys.

change()       All primaries first agree on the catalog, so that nothing changes while one is missing. The owner of slot
               0 then decides, which puts concurrent changes in one order. At last all primaries store the result.

pull()         A heartbeat has shown another catalog: this primary takes the entries that are newer than its own.
"""

from typing import Final

from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.slot_ledger import present_primary
from trivet_node.cluster.slots import ALL_SLOTS
from trivet_node.cluster.state import ClusterState
from trivet_node.command import CommandError
from trivet_node.search.catalog import Catalog, Entry, decode_entries, encode_entries
from trivet_node.server.search.changes import deletes_documents, require_access
from trivet_node.server.search.cluster.jobs import Answers, Pause, Plan, Round, about
from trivet_node.server.search.cluster.messages import (
    AS_SOURCE,
    AS_TARGET,
    Compare,
    Confirm,
    Decide,
    Entries,
    Later,
    Question,
    Refused,
    Same,
    ShardRequest,
    ShardResponse,
    Slots,
    Store,
    version_of,
)

_DECIDING_SLOT: Final = 0
_MOVED: Final = Pause(b"slots are moving")
_DIFFERENT: Final = Pause(b"the shards have different definitions of the index")


class Change:
    """A command that changes the catalog. The same object serves for a client's retry after an unknown outcome."""

    def __init__(self, change_id: bytes, arguments: list[bytes]) -> None:
        self.id = change_id
        self.arguments = arguments
        # Whether a shard may have changed something for it.
        self.has_begun = False


class _Responses:
    """The answers to one ShardRequest so far."""

    def __init__(self) -> None:
        self.wanted = ALL_SLOTS
        self.answers: list[ShardResponse] = []
        self.nodes: dict[ClusterNode, None] = {}

    def add(self, node: ClusterNode, answer: ShardResponse) -> None:
        self.answers.append(answer)
        self.nodes[node] = None

    def has_one_version(self) -> bool:
        return len({answer.version for answer in self.answers}) <= 1


def fan_out(state: ClusterState, own: Catalog, shard_request: ShardRequest) -> Plan[list[ShardResponse]]:
    """Return answers that stand for each document once. Raises the error of the command."""
    responses = _Responses()
    while True:
        obstacle = yield from _ask_owners(state, shard_request, responses)
        if not responses.has_one_version():
            obstacle = (yield from _equalize(own, list(responses.nodes), Catalog(True), False)) or _DIFFERENT
            responses = _Responses()
        elif not responses.wanted:
            break
        yield obstacle
    for answer in responses.answers:
        if answer.error:
            raise CommandError(answer.error)
    return responses.answers


def query(state: ClusterState, own: Catalog, shard_request: ShardRequest) -> Plan[list[ShardResponse]]:
    return (yield from fan_out(state, own, shard_request._replace(may_defer_rows=True)))


def _ask_owners(state: ClusterState, shard_request: ShardRequest, responses: _Responses) -> Plan[Pause]:
    """Ask once for the slots that are still wanted. Return the obstacle, for the case that some remain."""
    shares = {node: Slots(node.slots & responses.wanted) for node in state.voters() if node.slots & responses.wanted}
    answers = yield {node: shard_request._replace(slots=slots) for node, slots in shares.items()}
    obstacle = _obstacle(answers) or _unowned(state)
    for node, answer in answers.items():
        if not isinstance(answer, ShardResponse):
            continue
        if answer.slots:
            responses.add(node, answer)
            responses.wanted &= ~answer.slots
        if answer.open_slots:
            obstacle = (
                yield from _ask_for_open_slots(state, shard_request._replace(slots=answer.open_slots), node, responses)
            ) or obstacle
    return obstacle or _MOVED


def _ask_for_open_slots(
    state: ClusterState, shard_request: ShardRequest, source: ClusterNode, responses: _Responses
) -> Plan[Pause | None]:
    """Ask for slots that move key by key from `source`, for one target after the other."""
    while slots := Slots(shard_request.slots & responses.wanted):
        answers = yield {source: shard_request._replace(role=AS_SOURCE, slots=slots)}
        first = answers[source]
        if not isinstance(first, ShardResponse) or not first.slots:
            return _obstacle(answers)
        target = present_primary(state, first.target_id.decode("latin-1"))
        if target is None:
            return Pause(about(source, b"moves a slot to a node that this one does not know"))
        answers = yield {target: shard_request._replace(role=AS_TARGET, slots=first.slots, hidden=first.keys)}
        second = answers[target]
        if not isinstance(second, ShardResponse) or second.slots != first.slots:
            return _obstacle(answers) or Pause(about(target, b"does not import a slot that moves to it"))
        answers = yield {source: Confirm(first.table_version)}
        if not isinstance(answers[source], Same):
            return _obstacle(answers)
        responses.add(source, first)
        responses.add(target, second)
        responses.wanted &= ~first.slots
    return None


def change(
    state: ClusterState, own: Catalog, wanted: Change, rights: list[bytes] | None, write_rights: list[bytes] | None
) -> Plan[None]:
    """Return when the primaries of all slots have stored a change. Raises the error of the command.

    The deciding node checks `rights` again, because another change can come first. DD needs `write_rights`.
    """
    merged = Catalog(True)
    while obstacle := _unowned(state) or (yield from _equalize(own, list(state.voters()), merged, True)):
        yield obstacle
    require_access(merged, wanted.arguments, rights)
    wanted.has_begun = True
    index = merged.resolve(wanted.arguments[1])
    if deletes_documents(wanted.arguments) and index is not None:
        yield from fan_out(state, own, ShardRequest(wanted.arguments, write_rights, version_of(index)))
    entries = yield from _decide(state, Decide(wanted.id, wanted.arguments, rights))
    yield from _tell_all(state, Store(entries))


def _decide(state: ClusterState, question: Decide) -> Plan[bytes]:
    while True:
        decider = state.table.owners[_DECIDING_SLOT]
        answers = yield {} if decider is None else {decider: question}
        for answer in answers.values():
            if isinstance(answer, Refused):
                raise CommandError(answer.error)
            if isinstance(answer, Entries):
                return answer.entries
        yield _obstacle(answers) or _unowned(state) or _MOVED


def _tell_all(state: ClusterState, question: Question) -> Plan[None]:
    """Ask until each node that owns slots has answered Same. The owners may change meanwhile."""
    told: set[ClusterNode] = set()
    while True:
        answers = yield {node: question for node in state.voters() if node not in told}
        told.update(node for node, answer in answers.items() if isinstance(answer, Same))
        if told.issuperset(state.voters()) and _unowned(state) is None:
            return
        yield _obstacle(answers) or _unowned(state) or _MOVED


def pull(own: Catalog, myself: ClusterNode, other: ClusterNode) -> Plan[None]:
    """Try once to take the newer entries of another primary. Its next heartbeat leads to another attempt."""
    answer = (yield {other: Compare(own.digest(), False)})[other]
    if isinstance(answer, Entries):
        yield {myself: Store(answer.entries)}


def _equalize(own: Catalog, nodes: list[ClusterNode], merged: Catalog, will_write: bool) -> Plan[Pause | None]:
    """Add the catalogs of `nodes` to `merged`, and give each node what it lacks. Return the obstacle, if any."""
    own_entries = own.entries()
    answers = yield {node: Compare(own.digest(), will_write) for node in nodes}
    if obstacle := _obstacle(answers):
        return obstacle
    theirs: dict[ClusterNode, Catalog] = {}
    for node, answer in answers.items():
        entries = _entries_of(answer) if isinstance(answer, Entries) else own_entries
        theirs[node] = Catalog(True)
        theirs[node].store(entries)
        merged.store(merged.newer_among(entries))
    everything = merged.entries()
    lacking = {node: catalog.newer_among(everything) for node, catalog in theirs.items()}
    stores: Round = {node: Store(encode_entries(entries)) for node, entries in lacking.items() if entries}
    return _obstacle((yield stores))


def _entries_of(answer: Entries) -> list[Entry]:
    entries = decode_entries(answer.entries)
    if entries is None:
        raise CommandError(b"ERR Another node has sent unreadable index definitions")
    return entries


def _obstacle(answers: Answers) -> Pause | None:
    """Return why a node has not answered. A node that is missing comes before one that only says so."""
    delays = [(node, answer) for node, answer in answers.items() if isinstance(answer, Later)]
    for answer in answers.values():
        if isinstance(answer, Refused):
            raise CommandError(answer.error)
    if not delays:
        return None
    node, later = min(delays, key=lambda each: (each[1].is_building, not each[0].is_failing()))
    return Pause(about(node, later.reason), later.is_building)


def _unowned(state: ClusterState) -> Pause | None:
    unowned = ALL_SLOTS & ~state.table.assigned
    return Pause(b"slot %d has no owner" % ((unowned & -unowned).bit_length() - 1)) if unowned else None
