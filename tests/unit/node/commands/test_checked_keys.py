"""Each key that a handler touches was checked for permissions and for its slot, however the options are arranged."""

import random

import pytest

from tests.support.cluster_node import TestClusterNode
from tests.support.node import TestNode, parse_replies
from tests.support.samples import DATA_SAMPLES, ROWS, sender
from trivet_client.core.command_table import KNOWN_COMMANDS, CommandTable
from trivet_node.command import look_up
from trivet_node.commands.documentation import load
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.acl import access_request

HIDDEN_KEYS = [
    "GEORADIUS {a}geo 1 1 9 km STORE {a}x STORE b",
    "GEORADIUS {a}geo 1 1 9 km STOREDIST {a}x STORE {a}y STOREDIST b",
    "GEORADIUSBYMEMBER {a}geo m 9 km STORE {a}x STORE b",
    r'GEORADIUS {a}geo 1 1 9 km "STORE\x00" b',
    "SORT {a}geo ALPHA STORE get STORE b",
    r'XREAD "STREAMS\x00" {a}s b 0 0',
    r'XREADGROUP GROUP g c "STREAMS\x00" {a}s b > >',
]
# Scripts check each of their calls. The commands of search check the prefixes of their index.
WITH_KEYS = [name for name, row in ROWS.items() if row.has_keys() and not row.is_scripting]
READS = ("read", "read_without_touch", "find", "find_raw", "find_without_touch", "watch", "await_key")
WRITES = ("put", "replace", "modified", "delete", "delete_even_expired", "set_expiry", "clear_expiry")
CLIENT = CommandTable(known=KNOWN_COMMANDS)


@pytest.mark.parametrize("line", HIDDEN_KEYS)
def test_no_option_hides_a_key_from_the_permissions(line):
    node = TestNode()
    node.first.run_all("GEOADD {a}geo 1 1 m\nXGROUP CREATE {a}s g 0 MKSTREAM\nXGROUP CREATE b g 0 MKSTREAM")
    node.run("ACL SETUSER app on nopass +@all ~{a}* ~get")
    app = node.connect()
    app.run("AUTH app x")
    assert str(app.run(line)).startswith("NOPERM")
    assert node.run("TYPE b") == b"stream"
    node.run("ACL SETUSER app ~b")
    assert not isinstance(app.run(line), str)


@pytest.mark.parametrize("line", HIDDEN_KEYS)
def test_no_option_hides_a_key_from_the_check_of_slots(line):
    node = TestClusterNode()
    node.assign_slots((1 << 16384) - 1, 0)
    assert str(node.run(line)).startswith("CROSSSLOT")
    assert not str(node.run(line.replace(" b", " {a}b"))).startswith("CROSSSLOT")


def test_a_group_may_be_called_streams():
    assert TestNode().run("COMMAND GETKEYS XREADGROUP COUNT 1 GROUP streams c STREAMS a >") == [b"a"]


def _options(arguments):
    """Yield the documented arguments that begin with a word, at any depth."""
    for argument in arguments:
        if "token" in argument:
            yield argument
        yield from _options(argument.get("arguments", []))


def _words(argument, names, rng):
    """Return random words for a documented argument. Keys and other texts are among `names`."""
    words = [argument["token"].strip('"').encode()] if "token" in argument else []
    if argument["type"] == "oneof":
        return words + _words(rng.choice(argument["arguments"]), names, rng)
    if argument["type"] == "block":
        parts = [
            part for part in argument["arguments"] if "optional" not in part.get("flags", []) or rng.random() < 0.3
        ]
        return words + [word for part in parts for word in _words(part, names, rng)]
    if argument["type"] == "pure-token":
        return words
    return [*words, rng.choice(names) if argument["type"] in ("key", "string", "pattern") else b"1"]


def _requests(name, samples, rng):
    """Yield samples and documented forms with further options, whose values can be the words of options."""
    arguments = load()[name]["arguments"]
    options = list(_options(arguments))
    tokens = [option["token"].encode() for option in options]
    names, head = [b"a", b"b", b"0", *tokens], name.encode().split(b"|")
    yield from samples
    names_keys = any(spec.keyword or spec.is_unknown for spec in ROWS[name].key_specs)
    for _ in range(1500 if names_keys else 10 + 10 * len(options)):
        documented = head + _words({"type": "block", "arguments": arguments}, names, rng)
        request = list(rng.choice([documented, *samples]))
        for _ in range(rng.randrange(4)):
            at = rng.choice([len(request), len(request), rng.randint(len(head), len(request))])
            request[at:at] = _words(rng.choice(options or arguments), names, rng)
        yield [rng.choice([word, word, word.lower(), word + b"\0x"]) if word in tokens else word for word in request]


@pytest.fixture
def touched(monkeypatch):
    """The keys that any database was asked for, each with whether it was changed."""
    found = set()

    def recording(name):
        method = getattr(Database, name)

        def record(self, key, *arguments, **keywords):
            found.add((key, name in WRITES))
            return method(self, key, *arguments, **keywords)

        return record

    for name in READS + WRITES:
        monkeypatch.setattr(Database, name, recording(name))
    return found


@pytest.mark.long
@pytest.mark.interpreted
@pytest.mark.parametrize("name", WITH_KEYS)
def test_a_handler_touches_only_checked_keys(name, touched):
    node, row, samples = TestNode(), ROWS[name], []
    for sample in DATA_SAMPLES.get(name, [])[:1]:
        samples = parse_replies(sample.prepare(sender(node)))
    touches = 0
    for request in _requests(name, samples, random.Random(name)):
        if getattr(look_up(node.server.command_table, request), "name", "") != name or not row.accepts(request):
            continue
        connection = node.connect()
        touched.clear()
        reply = connection.send_request(*request)
        assert b"internal error" not in reply, request
        accesses = access_request(row, request).find_keys()
        for key, is_changed in touched:
            assert key in row.keys(request), request
            assert key in [request[at] for at in CLIENT.info(request).key_positions(request)], request
            # As in Redis, a reader may update the cached count of a HyperLogLog.
            needs_write = is_changed and name != "pfcount"
            assert any(each.key == key and (each.writes or not needs_write) for each in accesses), request
        touches += len(touched)
        node.disconnect(connection)
    assert touches > 0
