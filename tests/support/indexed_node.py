"""An index of tags for the tests of search in a server."""

from typing import Any

from tests.support.node import Connection, TestNode

CREATE = "FT.CREATE docs PREFIX 1 doc: SCHEMA tag TAG"
COUNT = "FT.SEARCH docs @tag:{red} LIMIT 0 0"
# More documents than a query indexes before it lets its client wait.
MANY = 700


def fill(node: TestNode, count: int, ttl_ms: int = 0) -> None:
    """Store the hashes doc:0 ... with the tag `red`."""
    expiry = f"\r\nPEXPIRE doc:{{0}} {ttl_ms}" if ttl_ms else ""
    node.first.run_all("\r\n".join(f"HSET doc:{{0}} tag red{expiry}".format(number) for number in range(count)))


def settle(node: TestNode) -> int:
    """Run ticks until no work is left, and return their number."""
    ticks = 1
    while node.tick():
        ticks += 1
    return ticks


def found(client: TestNode | Connection, tag: str = "red") -> list[str]:
    """Return the keys with a tag, sorted. The search must not wait."""
    total, *keys = client.run(f"FT.SEARCH docs @tag:{{{tag}}} NOCONTENT LIMIT 0 10000")
    assert total == len(keys)
    return sorted(key.decode() for key in keys)


def index_info(client: TestNode | Connection, name: str = "docs") -> dict[str, Any]:
    reply = client.call("FT.INFO", name)
    return {field.decode(): value for field, value in zip(reply[::2], reply[1::2], strict=True)}
