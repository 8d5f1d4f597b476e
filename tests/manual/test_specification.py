"""The specification agrees with itself, and with the messages in the source."""

import re

import attrs
import pytest

from tests.support.manual import ROOT
from trivet_node.cluster import messages as bus
from trivet_node.server.synchronous.machine.handshake import HandshakeMessage
from trivet_wire.record.messages import Ballot, Member, Record, Report, Request, Vote

pytestmark = pytest.mark.long

PAGE = "".join(page.read_text() for page in [ROOT / "docs/specification.md", *ROOT.glob("docs/specification/*.md")])


def test_each_rule_that_is_mentioned_is_stated_once():
    stated = re.findall(r"^- \*\*([A-Z]\d+)\.", PAGE, re.MULTILINE)
    assert sorted(stated) == sorted(set(re.findall(r"\b[A-Z]\d+\b", PAGE)))


@pytest.mark.parametrize("structure", [Member, Record, Ballot, Vote, Request, Report, HandshakeMessage])
def test_a_structure_has_the_fields_of_the_source(structure):
    (row,) = re.findall(rf"^\| `{structure.__name__}` \|(.*)", PAGE, re.MULTILINE)
    fields = attrs.fields_dict(structure) if attrs.has(structure) else structure._fields
    assert set(re.findall(r"`(\w+)`", row)) == set(fields)


def test_all_messages_of_a_failover_on_the_bus_are_described():
    kinds = set(bus.KINDS) - {bus.MEET, *bus.PUBLISHING}
    assert [kind for kind in kinds if f"`{kind.upper()}`" not in PAGE] == []
