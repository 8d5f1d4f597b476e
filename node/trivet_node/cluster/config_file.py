"""nodes.conf: the saved state of the cluster, in Redis' format.

The file has a line for each node, as in CLUSTER NODES, and then `vars checksum X currentEpoch N lastVoteEpoch N`. The
hostname and, as in Redis 7.2, auxiliary fields follow the address: `,hostname,shard-id=...`. Metadata are auxiliary
fields too.

The checksum covers all but addresses, hostnames and metadata, which tools may change and heartbeats correct. It is the
first variable, so that a cut cannot remove it and leave a valid file. Redis and releases before 0.12 write none.

Release 0.2 has appended each save to the earlier ones. In such a file the last complete lines count: a crash of
the machine can cut the end off. An invalid file is an error that names the line. To repair it by a guess could make
this node serve slots of others.
"""

import zlib
from random import Random
from typing import Final

from trivet_node.cluster import slot_ledger
from trivet_node.cluster.description import shown_epoch
from trivet_node.cluster.nodes import (
    FAIL,
    MYSELF,
    NO_ADDRESS,
    PFAIL,
    PRIMARY,
    REPLICA,
    ClusterNode,
    Introduction,
    format_flags,
    is_id,
    parse_flags,
)
from trivet_node.cluster.open_slots import format_marks, parse_mark
from trivet_node.cluster.options import ClusterOptions
from trivet_node.cluster.slots import format_slots, parse_range, parse_slots
from trivet_node.cluster.state import ClusterState
from trivet_wire.addresses import BUS_PORT_OFFSET

_SHARD_ID: Final = "shard-id"
# Marks the primary that this node has replaced. Earlier releases would refuse a variable, but ignore such a field.
_REPLACED: Final = "replaced"
# Marks a node to which this one owes an introduction (introductions.py).
_UNMET: Final = "unmet"
_PROVEN: Final = "proven"
_CHECKED_FIELDS: Final[tuple[str, ...]] = tuple(f"{name}=" for name in (_SHARD_ID, _REPLACED, _UNMET, _PROVEN))
# Variables that only Trivet has. Each is left out if it is empty.
_CHECKSUM: Final = "checksum"
_LOST_SLOTS: Final = "lostSlots"
_LEDGER: Final = "slotLedger"
_FENCE_NUMBER: Final = "fenceNumber"
_FIELDS_BEFORE_SLOTS: Final = 8


class ConfigFileError(ValueError):
    """Invalid nodes.conf. The text names the line and the reason."""


def encode_config(state: ClusterState) -> str:
    """Return the contents of nodes.conf."""
    lines = [_encode_node(state, node) for node in state.nodes.values() if not node.is_handshaking()]
    variables = f"currentEpoch {state.current_epoch} lastVoteEpoch {state.last_vote_epoch}"
    if state.table.ledger:
        variables += f" {_LEDGER} {state.table.ledger}"
    lost = state.table.lost & ~state.myself.slots
    if lost:
        variables += f" {_LOST_SLOTS} {format_slots(lost)}"
    if state.key_moves.reserved_number:
        variables += f" {_FENCE_NUMBER} {state.key_moves.reserved_number}"
    checksum = _checksum([line.split() for line in lines], variables.split())
    return "".join([f"{line}\n" for line in [*lines, f"vars {_CHECKSUM} {checksum} {variables}"]])


def _checksum(node_lines: list[list[str]], variables: list[str]) -> str:
    """The arguments are the words of each node's line, and those after the checksum."""
    words = list(variables)
    for line in node_lines:
        words += [line[0], *[field for field in line[1].split(",") if field.startswith(_CHECKED_FIELDS)], *line[2:]]
    return f"{zlib.crc32(' '.join(words).encode()):08x}"


def _encode_node(state: ClusterState, node: ClusterNode) -> str:
    address = f"{node.host}:{node.port}@{node.bus_port},{node.hostname}"
    auxiliary = [f"{_SHARD_ID}={node.shard_id}"] if node.shard_id else []
    auxiliary += [f"{name}={value}" for name, value in node.metadata.items()]
    if node.id == state.predecessor_id:
        auxiliary.append(f"{_REPLACED}=1")
    if node.introduction is Introduction.DUE:
        auxiliary.append(f"{_UNMET}=1")
    if node.has_proven:
        auxiliary.append(f"{_PROVEN}=1")
    words = [node.id, ",".join([address, *auxiliary]), format_flags(int(node.flags)), node.primary_id or "-"]
    link = "connected" if node.link_is_up or node is state.myself else "disconnected"
    # The two times are monotonic, so they mean nothing to the next process.
    words += ["0", "0", str(shown_epoch(state, node)), link]
    if node.slots:
        words.append(format_slots(node.slots, " "))
    if node is state.myself:
        words += format_marks(state)
    return " ".join(words)


def decode_config(text: str, options: ClusterOptions, random: Random) -> ClusterState:
    """Return the state saved in nodes.conf. Raises ConfigFileError."""
    nodes: list[tuple[ClusterNode, int]] = []
    marks: list[tuple[int, bool, str]] = []
    node_lines: list[list[str]] = []
    saved: ClusterState | None = None
    lines = text.splitlines(keepends=True)
    if not text.endswith("\n") and any(line.startswith("vars ") for line in lines[:-1]):
        lines.pop()
    for number, line in enumerate(lines, 1):
        words = line.split()
        if not words:
            continue
        try:
            if words[0] == "vars":
                variables = _decode_variables(words)
                if _CHECKSUM in variables and variables[_CHECKSUM] != _checksum(node_lines, words[3:]):
                    raise ValueError("the checksum does not match the nodes, epochs and slots")
                saved = _assemble(nodes, marks, _decode_epochs(variables), options, random)
                saved.table.lost = parse_slots(variables.get(_LOST_SLOTS, ""))
                saved.table.ledger = variables.get(_LEDGER, "")
                saved.key_moves.number = saved.key_moves.reserved_number = _natural(variables.get(_FENCE_NUMBER, "0"))
                slot_ledger.restore(saved)
                nodes, marks, node_lines = [], [], []
            else:
                nodes.append(_decode_node(words))
                node_lines.append(words)
                marks += [parse_mark(word) for word in words[_FIELDS_BEFORE_SLOTS:] if word.startswith("[")]
        except ConfigFileError:
            raise
        except ValueError as error:
            raise ConfigFileError(f"line {number}: {error}") from error
    if saved is None:
        raise ConfigFileError("the last line, which begins with 'vars', is missing")
    return saved


def _open_slots(state: ClusterState, marks: list[tuple[int, bool, str]]) -> None:
    for slot, is_migrating, node_id in marks:
        node = state.nodes.get(node_id)
        if node is None:
            raise ConfigFileError(f"slot {slot} moves to or from the unknown node {node_id}")
        open_slots = state.table.migrating if is_migrating else state.table.importing
        open_slots[slot] = node


def _assemble(
    nodes: list[tuple[ClusterNode, int]],
    marks: list[tuple[int, bool, str]],
    epochs: tuple[int, int],
    options: ClusterOptions,
    random: Random,
) -> ClusterState:
    own = [node for node, _ in nodes if node.flags & MYSELF != 0]
    if len(own) != 1:
        raise ConfigFileError(f"{len(own)} nodes are marked as myself; there must be exactly one")
    state = ClusterState(options, random, own[0])
    state.restored = True
    state.unconfirmed_since_ms = 0
    # Redis 7.0 writes none. A shard then takes its primary's ID, so that all nodes agree without a message.
    lacks_shard_ids = not own[0].shard_id
    for node, slots in nodes:
        if node.id in state.nodes and node is not own[0]:
            raise ConfigFileError(f"node {node.id} appears twice")
        if slots & state.table.assigned:
            raise ConfigFileError(f"slots {format_slots(slots & state.table.assigned)} have two owners")
        state.nodes[node.id] = node
        if node.metadata.pop(_REPLACED, ""):
            state.predecessor_id = node.id
        if node.metadata.pop(_UNMET, ""):
            node.introduction = Introduction.DUE
        node.has_proven = node.metadata.pop(_PROVEN, "") != ""
        if lacks_shard_ids:
            node.shard_id = node.primary_id or node.id
        if slots:
            state.table.assign(slots, node)
    state.current_epoch = max([epochs[0], *[node.config_epoch for node, _ in nodes]])
    state.last_vote_epoch = epochs[1]
    _open_slots(state, marks)
    return state


def _decode_variables(words: list[str]) -> dict[str, str]:
    if len(words) % 2 == 0:
        raise ValueError(f"variable {words[-1]!r} has no value")
    values = dict(zip(words[1::2], words[2::2], strict=True))
    known = (_CHECKSUM, "currentEpoch", "lastVoteEpoch", _LOST_SLOTS, _LEDGER, _FENCE_NUMBER)
    unknown = [name for name in values if name not in known]
    if unknown:
        raise ValueError(f"unknown variable {unknown[0]!r}")
    if "currentEpoch" not in values:
        raise ValueError("variable 'currentEpoch' is missing")
    return values


def _decode_epochs(variables: dict[str, str]) -> tuple[int, int]:
    return _natural(variables["currentEpoch"]), _natural(variables.get("lastVoteEpoch", "0"))


def _decode_node(words: list[str]) -> tuple[ClusterNode, int]:
    """Return a node and its slots."""
    if len(words) < _FIELDS_BEFORE_SLOTS:
        raise ValueError(f"a node has at least {_FIELDS_BEFORE_SLOTS} fields")
    if not is_id(words[0]):
        raise ValueError(f"{words[0]!r} is not the id of a node")
    node = ClusterNode(words[0], parse_flags(words[2]))
    if (node.flags & PRIMARY == 0) == (node.flags & REPLICA == 0):
        raise ValueError("a node is either a master or a slave")
    _decode_address(node, words[1])
    if words[3] != "-":
        if not is_id(words[3]):
            raise ValueError(f"{words[3]!r} is not the id of a node")
        node.primary_id = words[3]
    node.config_epoch = _natural(words[6])
    # PFAIL is this process' own judgement. FAIL was agreed on, and stays until the node answers.
    node.flags &= ~PFAIL
    if node.flags & FAIL != 0:
        node.failed_since_ms = 0
    slots = 0
    for word in words[_FIELDS_BEFORE_SLOTS:]:
        if not word.startswith("["):
            slots |= parse_range(word)
    if slots and node.flags & PRIMARY == 0:
        raise ValueError("a slave owns slots")
    return node, slots


def _decode_address(node: ClusterNode, text: str) -> None:
    address, *details = text.split(",")
    host, colon, ports = address.rpartition(":")
    if not colon:
        raise ValueError(f"{text!r} is not an address")
    port, _, bus_port = ports.partition("@")
    node.host = host
    node.port = _natural(port)
    node.bus_port = _natural(bus_port) if bus_port else node.port + BUS_PORT_OFFSET
    if not host and node.flags & MYSELF == 0:
        node.flags |= NO_ADDRESS
    for index, detail in enumerate(details):
        name, equals, value = detail.partition("=")
        if index == 0 and not equals:
            node.hostname = detail
        elif name == _SHARD_ID:
            node.shard_id = value
        elif equals:
            node.metadata[name] = value
        else:
            raise ValueError(f"{detail!r} is not a field of an address")


def _natural(text: str) -> int:
    if not text.isdecimal():
        raise ValueError(f"{text!r} is not a number")
    return int(text)
