"""Which owner `trivet cluster` tells a node that has missed a failover."""

from trivet_deploy.admin.cluster.view import newest_owners, outdated_slots
from trivet_deploy.model.cluster_nodes import NodeView, parse_line
from trivet_wire.addresses import Address

ASKED = Address("127.0.0.1", 7000)


def view(name: str, flags: str, epoch: int, *slots: str) -> NodeView:
    return parse_line(f"{name} 127.0.0.1:7000@17000 {flags} - 0 0 {epoch} connected {' '.join(slots)}", ASKED)


def test_the_newest_claim_on_a_slot_counts() -> None:
    returned, successor = view("old", "myself,master", 1, "0-9"), view("new", "myself,master", 4, "0-5")
    expected = dict.fromkeys(range(6), "new") | dict.fromkeys(range(6, 10), "old")
    assert newest_owners([returned, successor]) == newest_owners([successor, returned]) == expected


def test_an_imported_slot_is_outdated_if_its_owner_has_failed() -> None:
    importer = view("importer", "myself,master", 3, "20-29", "[5-<-old]", "[15-<-other]", "[16-<-nobody]")
    nodes = [importer, view("old", "master,fail", 1, "0-9"), view("other", "master", 2, "10-15")]
    assert outdated_slots(nodes, {5: "new", 15: "other"}) == [5]
