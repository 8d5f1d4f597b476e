"""A node that does not say `recent` is refused. tests/releases has the same with real servers."""

from tests.support.cluster_machines import NODE_TIMEOUT_MS, MachineCluster
from trivet_node.cluster.effects import Log, Received
from trivet_node.cluster.nodes import FAIL


def test_a_refused_node_is_not_heard_until_its_upgrade():
    cluster = MachineCluster(3)
    node, lines, are_others_old = cluster.nodes[0], [], True
    handle, perform = node.handle_event, node.perform

    def handle_event(event):
        if are_others_old and isinstance(event, Received):
            event.arguments[1] = event.arguments[1].replace(b" recent=1", b"")
        handle(event)

    def note_lines(effects):
        lines.extend(effect.text for effect in effects if isinstance(effect, Log))
        perform(effects)

    node.crash()
    node.handle_event, node.perform = handle_event, note_lines
    node.restart()
    cluster.run(3 * NODE_TIMEOUT_MS)
    assert not node.write()
    assert node.state.message_counts.received == {}
    assert sum("it runs a Trivet older than 0.11" in line for line in lines) == 1
    are_others_old = False
    cluster.run_until(node.write, 4 * NODE_TIMEOUT_MS)
    assert not any(other.flags & FAIL for other in node.state.other_nodes())
