"""A node that does not say `recent` is asked for its release. tests/releases has the same with real servers."""

import pytest

from tests.support.cluster_machines import NODE_TIMEOUT_MS, MachineCluster
from trivet_node.cluster.effects import AskRelease, Log, Received, ReleaseKnown
from trivet_node.cluster.nodes import FAIL


class Newer:
    """The first node of a cluster, after a restart. To it, the others are not recent, and INFO takes 50 ms."""

    def __init__(self, refusal):
        self.cluster = MachineCluster(3)
        self.node = node = self.cluster.nodes[0]
        self.refusal, self.questions, self.lines = refusal, [], []
        handle, perform = node.handle_event, node.perform

        def handle_event(event):
            if isinstance(event, Received):
                event.arguments[1] = event.arguments[1].replace(b" recent=1", b"")
            handle(event)

        def answer(effects):
            for effect in effects:
                if isinstance(effect, AskRelease):
                    self.questions.append(effect)
                    self.cluster.after(50, lambda effect=effect: handle(ReleaseKnown(effect, self.refusal)))
                elif isinstance(effect, Log):
                    self.lines.append(effect.text)
            perform(effects)

        node.crash()
        node.handle_event, node.perform = handle_event, answer
        node.restart()


def test_an_admitted_node_is_asked_once_and_loses_no_message():
    newer = Newer(None)
    assert newer.cluster.run_until(newer.node.write, 1000) < 300
    newer.cluster.run(3 * NODE_TIMEOUT_MS)
    assert [each.is_member for each in newer.questions] == [True, True]
    assert not newer.node.state.waiting_messages
    assert all(len(link.ping_times_ms) <= 1 for link in newer.node.state.links.values())


def test_a_refused_node_is_not_heard_until_its_upgrade():
    newer = Newer("is too old")
    newer.cluster.run(3 * NODE_TIMEOUT_MS)
    assert not newer.node.write()
    assert newer.node.state.message_counts.received == {}
    assert sum(line.endswith("it is too old") for line in newer.lines) == 1
    newer.refusal = None
    newer.cluster.run_until(newer.node.write, 4 * NODE_TIMEOUT_MS)
    assert not any(node.flags & FAIL for node in newer.node.state.other_nodes())


@pytest.mark.parametrize(("is_known", "port"), [(False, 0), (True, 1)])
def test_only_a_member_at_its_own_address_may_get_the_password(is_known, port):
    newer = Newer(None)
    other = newer.cluster.nodes[1].state.myself
    header = f"id={other.id if is_known else 'f' * 40} flags=master port={other.port + port} bus={other.bus_port}"
    newer.node.handle_event(Received(-99, [b"MEET", header.encode()], newer.cluster.nodes[1].host, newer.node.host))
    assert [each.is_member for each in newer.questions] == [False]
