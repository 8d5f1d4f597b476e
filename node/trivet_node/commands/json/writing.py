"""The commands that set, merge, clear and delete values of any type.

A path that has matches replaces them. Otherwise it must name one new member of an object that exists.
"""

from typing import Final, final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import DENYOOM, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.json.lookup import (
    UPDATES,
    allowance_of,
    begin_edit,
    find_document,
    finish_edit,
    optional_path,
    parse_value,
    value_after,
    wrong_arity,
)
from trivet_node.server.connections.notifications import MODULE, notify
from trivet_node.server.state import Server
from trivet_node.values.json.documents import JsonDocument, new_document
from trivet_node.values.json.edits import Edit, greatest_depth, outermost, require_depth
from trivet_node.values.json.numbers import NARROW_TYPES, narrow_arrays
from trivet_node.values.json.paths import JsonPath, locate, parse_path
from trivet_node.values.json.sizes import Allowance, most_member_bytes, tree_bytes
from trivet_node.values.json.steps import Names, Place, Walk
from trivet_node.values.json.text import copy_tree
from trivet_node.values.json.trees import is_number
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_wire import errors

_NOT_AT_ROOT: Final = b"ERR new objects must be created at the root"
_NO_PARENT: Final = b"ERR the parent of the path does not exist, and json-auto-create-deep-paths is not supported"


@final
class _SetOptions:
    """The arguments of JSON.SET and JSON.MERGE after the value."""

    def __init__(self, arguments: list[bytes], is_merge: bool) -> None:
        # NX, XX or nothing.
        self.condition: bytes = b""
        self.float_type: bytes = b"FP64"
        position = 4
        while position < len(arguments):
            word = arguments[position].upper()
            if word in (b"NX", b"XX") and not self.condition and not is_merge:
                self.condition = word
                position += 1
            elif word == b"FORMAT":
                _require_text_format(value_after(arguments, position))
                position += 2
            elif word == b"FPHA" and not is_merge:
                self.float_type = value_after(arguments, position).upper()
                if self.float_type != b"FP64" and self.float_type not in NARROW_TYPES:
                    raise CommandError(b"ERR invalid FPHA type")
                position += 2
            else:
                raise CommandError(errors.SYNTAX)


def _require_text_format(name: bytes) -> None:
    if name == b"BSON":
        raise CommandError(b"ERR FORMAT BSON is not supported")
    if name not in (b"JSON", b"STRING"):
        raise CommandError(b"ERR wrong format")


@final
class _Assignment:
    """A checked plan to store `value` at each of `places`, or with a `name` as that member of the objects there."""

    def __init__(self, places: list[Place], name: str | None, value: object, allowance: Allowance) -> None:
        if places:
            require_depth(value, greatest_depth(places) + (0 if name is None else 1), allowance)
        self._places: list[Place] = places
        self._name: str | None = name
        self._value: object = value
        self.value_bytes: int = int(tree_bytes(value))
        # The most by which the document grows, in bytes.
        self.growth: int = len(places) * (self.value_bytes + (0 if name is None else int(most_member_bytes(name))))
        if name is None and self.growth > 0:
            self.growth -= sum([int(tree_bytes(place.value)) for place in places])

    def lacks_parent(self) -> bool:
        return self._name is not None and not self._places

    def apply(self, edit: Edit) -> bool:
        """Store the value wherever the plan still fits the document. Return whether it did anywhere."""
        is_changed = False
        for planned in self._places:
            # An earlier part of JSON.MSET may have replaced the containers of the place.
            place = edit.find(planned.location())
            if place is None:
                continue
            if self._name is None:
                edit.replace(place, copy_tree(self._value) if is_changed else self._value)
                is_changed = True
            elif isinstance(place.value, dict):
                edit.put_member(place.value, self._name, self._value)
                is_changed = True
        return is_changed


def _plan(root: object, path: JsonPath, value: object, condition: bytes, allowance: Allowance) -> _Assignment:
    """Return how to store `value` at a path that is not the root."""
    places = locate(path, root)
    if condition == b"XX" or (places and condition != b"NX"):
        return _Assignment(outermost(places), None, value, allowance)
    if not path.is_static:
        raise CommandError(b"Err wrong static path")
    if places:
        return _Assignment([], None, value, allowance)
    last = path.steps[-1]
    if not isinstance(last, Names):
        raise CommandError(b"ERR array index out of range")
    parents = [place for place in Walk(root).follow(path.steps[:-1], root) if isinstance(place.value, dict)]
    return _Assignment(parents, last.names[0], value, allowance)


def _is_root(text: bytes) -> bool:
    return text in (b"$", b".")


def _checked_document(tree: object, allowance: Allowance) -> JsonDocument:
    document = new_document(tree)
    allowance.spend(int(document.tree_bytes) + len(document.small_text))
    return document


def _store(server: Server, client: Client, key: bytes, document: JsonDocument, event: bytes) -> None:
    """Store a whole document. The key keeps its expiry time."""
    client.database.replace(key, document)
    notify(server, MODULE, event, key, client.database)


def json_set(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.SET key path value [NX | XX] [FPHA BF16 | FP16 | FP32 | FP64] [FORMAT JSON | STRING]."""
    key, options = arguments[1], _SetOptions(arguments, False)
    document = find_document(client, key)
    allowance = allowance_of(server, client)
    value = parse_value(arguments[3], allowance)
    if options.float_type != b"FP64":
        narrow_arrays(value, options.float_type)
    if document is None and options.condition == b"XX":
        client.reply.null()
    elif not _is_root(arguments[2]):
        if document is None:
            raise CommandError(_NOT_AT_ROOT)
        edit = Edit(document)
        plan = _plan(edit.root, parse_path(arguments[2]), value, options.condition, allowance)
        edit.require_room(plan.growth, allowance)
        _assign(server, client, key, edit, plan, event=b"json.set")
    elif document is not None and options.condition == b"NX":
        client.reply.null()
    else:
        _store(server, client, key, _checked_document(value, allowance), b"json.set")
        client.reply.ok()


def _assign(server: Server, client: Client, key: bytes, edit: Edit, plan: _Assignment, *, event: bytes) -> None:
    # Redis 8.12 can create the missing objects, and propagates the command unchanged. A null would hide that this node
    # lacks the write. Other JSON commands have no such check, because they can also succeed without a match.
    if client.flags & PRIMARY != 0 and plan.lacks_parent():
        raise CommandError(_NO_PARENT)
    if plan.apply(edit):
        finish_edit(server, client, key, edit, event)
        client.reply.ok()
    else:
        client.reply.null()


def json_mset(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.MSET key path value [key path value ...]. All paths refer to the documents as they were before."""
    if len(arguments) % 3 != 1:
        raise wrong_arity(arguments)
    plans: list[JsonDocument | _Assignment] = []
    growths: dict[bytes, int] = {}
    allowance = allowance_of(server, client)
    for position in with_progress(range(1, len(arguments), 3)):
        key, path = arguments[position], arguments[position + 1]
        document = find_document(client, key)
        if _is_root(path):
            whole = _checked_document(parse_value(arguments[position + 2], allowance), allowance)
            growths[key] = growths.get(key, 0) + int(whole.tree_bytes)
            plans.append(whole)
        elif document is None:
            raise CommandError(_NOT_AT_ROOT)
        else:
            root, steps = document.root(), parse_path(path)
            plan = _plan(root, steps, parse_value(arguments[position + 2], allowance), b"", allowance)
            # The new value exists beside the old one until all plans are made.
            allowance.spend(max(plan.growth, plan.value_bytes))
            growths[key] = growths.get(key, 0) + max(plan.growth, 0)
            Edit(document).require_size(growths[key], allowance.document_bytes)
            plans.append(plan)
    for index, planned in enumerate(plans):
        PROGRESS.step()
        key = arguments[1 + 3 * index]
        if isinstance(planned, JsonDocument):
            _store(server, client, key, planned, b"json.mset")
        else:
            edit = begin_edit(client, key)
            if planned.apply(edit):
                finish_edit(server, client, key, edit, b"json.mset")
    client.reply.ok()


def json_merge(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.MERGE key path value [FORMAT JSON | STRING]. A value that did not exist becomes the patch as it is."""
    key = arguments[1]
    _SetOptions(arguments, True)
    document = find_document(client, key)
    allowance = allowance_of(server, client)
    patch = parse_value(arguments[3], allowance)
    if document is None:
        if not _is_root(arguments[2]):
            raise CommandError(_NOT_AT_ROOT)
        _store(server, client, key, _checked_document(patch, allowance), b"json.merge")
        client.reply.ok()
        return
    edit, path = Edit(document), parse_path(arguments[2])
    places = locate(path, edit.root)
    if not places:
        plan = _plan(edit.root, path, patch, b"", allowance)
        edit.require_room(plan.growth, allowance)
        _assign(server, client, key, edit, plan, event=b"json.merge")
        return
    require_depth(patch, greatest_depth(places), allowance)
    edit.require_room(len(places) * int(tree_bytes(patch)), allowance)
    for place in places:
        current = edit.find(place.location())
        if current is not None:
            edit.merge(current, patch)
    finish_edit(server, client, key, edit, b"json.merge")
    client.reply.ok()


def json_del(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.DEL key [path], and JSON.FORGET. A document that becomes an empty object or array is deleted."""
    key = arguments[1]
    document = find_document(client, key)
    if document is None:
        client.reply.integer(0)
        return
    path = parse_path(optional_path(arguments))
    if path.is_root:
        _delete_key(server, client, key)
        client.reply.integer(1)
        return
    edit = Edit(document)
    places = outermost(locate(path, edit.root))
    root = edit.root
    if isinstance(root, (dict, list)) and 0 < len(root) == len([place for place in places if place.depth() == 1]):
        _delete_key(server, client, key)
    elif places:
        edit.remove(places)
        finish_edit(server, client, key, edit, b"json.del")
    client.reply.integer(len(places))


def _delete_key(server: Server, client: Client, key: bytes) -> None:
    client.database.delete(key)
    notify(server, MODULE, b"json.del", key, client.database)


def json_clear(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.CLEAR key [path]."""
    if len(arguments) > 3:
        raise wrong_arity(arguments)
    edit = begin_edit(client, arguments[1])
    found = locate(parse_path(optional_path(arguments)), edit.root)
    places = outermost([place for place in with_progress(found) if _can_be_cleared(place.value)])
    for place in places:
        edit.replace(place, {} if isinstance(place.value, dict) else [] if isinstance(place.value, list) else 0)
    if places:
        finish_edit(server, client, arguments[1], edit, b"json.clear")
    client.reply.integer(len(places))


def _can_be_cleared(value: object) -> bool:
    return (isinstance(value, (dict, list)) or is_number(value)) and bool(value)


COMMANDS: Final[list[Command]] = [
    Command("json.set", -4, json_set, WRITE | DENYOOM, "json", UPDATES),
    Command("json.mset", -4, json_mset, WRITE | DENYOOM, "json", KeySpec("RW access update", last=-1, step=3)),
    Command("json.merge", -4, json_merge, WRITE | DENYOOM, "json", UPDATES),
    Command("json.del", -2, json_del, WRITE, "json", KeySpec("RW access delete")),
    Command("json.forget", -2, json_del, WRITE, "json", KeySpec("RW access delete")),
    Command("json.clear", -2, json_clear, WRITE, "json", UPDATES),
]
