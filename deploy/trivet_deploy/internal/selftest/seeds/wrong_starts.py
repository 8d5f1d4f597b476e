"""An operator starts a node with a file or a setting that would hide writes. The node must refuse to start."""

from collections.abc import Callable
from functools import partial
from typing import Final

from trivet_deploy.internal.selftest.seeds.strike import Strike
from trivet_deploy.servers.simulated_host.servers import SimulatedNode

_NOTE: Final = "appendonlydir/appendonly.aof.snapshot"
# The operator sees the refusal at once, and corrects the mistake.
_CORRECTED_AFTER_MS: Final = 4
_SETTINGS_READ_MS: Final = 0.01


def dropped_append_only_file(strike: Strike) -> bool:
    node = strike.node
    if not _has_append_only_file(node):
        return False
    settings = node.settings
    node.settings = settings | {"appendonly": "no", "replication-mode": "async"}
    # The process reads its settings as it begins. An operator's later change must reach the right ones.
    strike.system.world.after(_SETTINGS_READ_MS, partial(setattr, node, "settings", settings))
    return _start(strike, "without its append-only file", lambda: None)


def misplaced_snapshot(strike: Strike) -> bool:
    node = strike.node
    files = strike.scene.backups.get(node, {})
    snapshot = next((data for path, data in files.items() if path.endswith(".base.rdb")), None)
    if snapshot is None or not _has_append_only_file(node):
        return False
    node.storage.put("dump.rdb", snapshot)
    return _start(strike, "with an old snapshot as dump.rdb", partial(node.storage.remove, "dump.rdb"))


def second_node(strike: Strike) -> bool:
    node, world = strike.node, strike.system.world
    if not node.is_ready:
        return False
    second = SimulatedNode(world, f"second {node.name}", f"127.4.0.{len(world.machines)}", node.settings)
    second.storage = node.storage
    host = node.host

    def check() -> None:
        assert node.host is not host or second.exit_status == 1, f"a second node has started beside {node.name}"
        second.kill()

    strike.tell("gets a second node in its directory", node)
    second.start()
    world.after(_CORRECTED_AFTER_MS, check)
    return True


def _has_append_only_file(node: SimulatedNode) -> bool:
    return node.is_ready and node.server.aof.has_everything(False) and _NOTE in node.storage.files()


def _start(strike: Strike, how: str, correct: Callable[[], object]) -> bool:
    node = strike.node

    def start_again() -> None:
        has_started = node.host is host and node.is_ready
        assert not has_started, f"{node.name} has started {how}"
        node.kill()
        correct()
        node.start()

    strike.tell(f"is killed, and started {how}", node)
    node.kill()
    node.start()
    host = node.host
    # This timer must also run if the faults end before it.
    strike.system.world.after(_CORRECTED_AFTER_MS, start_again)
    return True
