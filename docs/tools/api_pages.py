"""Write docs/api/ from the docstrings of the client, the recipes and the test kit: `make docs`."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final
from unittest.mock import Mock

import griffe

from docs.tools import docstrings
from docs.tools.docstrings import code, docstring, summary, table
from trivet_deploy import pytest_plugin

ROOT: Final = Path(__file__).resolve().parents[2]
DIRECTORY: Final = ROOT / "docs/api"

_GENERATED: Final = "`make docs` writes this page from the docstrings."
_CLIENT: Final = f"""# Client API

These are the names in `trivet_client`. The guide to the [client](../client.md) shows how to use them, and
[Command methods](commands.md) lists `get`, `hset` and the other commands. {_GENERATED}

The signatures are those for asyncio and trio. `trivet_client.sync` has the same names for the blocking client: leave
out `await` and `async`, and call `close()` in place of `aclose()`. `V` is `bytes`, or `str` with `decode_responses`."""
_COMMANDS: Final = f"""# Command methods

The [clients](client.md#baseclient), [pipelines](client.md#pipeline) and [transactions](client.md#transaction) have a
method for each of these commands. An async client returns a coroutine for the result, the blocking client the result
itself, and a pipeline a [Promise](client.md#promise). `V` is `bytes`, or `str` with `decode_responses`.
[Commands](../commands.md) has the syntax and the cost of each command. {_GENERATED}"""
_SEARCH: Final = f"""# Search API

These are the names in `trivet_client.search`, for the client's [methods of search](commands.md#search). {_GENERATED}"""
_REDIS_PY: Final = f"""# API of the classes for redis-py

These classes also have all methods of their bases in redis-py, with a few
[differences](../specification/client.md#the-classes-for-redis-py). {_GENERATED}"""
_RECIPES: Final = f"""# Recipes API

These are the names in `trivet_client.recipes`. The guide to the [recipes](../recipes.md) has examples, and says what
each one guarantees when servers fail. {_GENERATED}

The signatures are those for asyncio and trio. `trivet_client.sync.recipes` has the same names for the blocking client:
leave out `await` and `async`."""
_TESTING: Final = f"""# Test kit API

These are the fixtures for pytest, and the names in `trivet_deploy`. [Testing](../testing.md) and [Seeds](../seeds.md)
show how to use them. {_GENERATED}"""

# Callers get objects of these classes from a method, and do not call their constructors.
_RETURNED: Final = {
    "Patch",
    *(
        "BaseClient",
        "Pipeline",
        "Promise",
        "Transaction",
        "Script",
        "Rows",
        "Connection",
        "Subscription",
        "Message",
        "Shard",
    ),
    *("Topology", "CacheStatistics", "CallEnded", "Retry", "TopologyChanged", "ConnectionFailed", "Gap"),
    *("Health", "ShardHealth", "ShardFailed", "ShardRecovered"),
    *("Lease", "FencedLease", "RateLimit", "Decision", "Job", "Receipt", "DeadLetter"),
    *("QueueCounts", "Session", "Standing", "Node", "EmbeddedStore", "Chaos", "Worker", "SlotMove"),
}
# Other modules of Trivet call these methods. An application has no use for them.
_FOR_TRIVET: Final = {
    *("Promise.set_outcome", "Options.remap", "Spans.__call__", "Script.make_call"),
    *("Topology.moved", "Topology.with_moves", "Topology.remapped"),
    *("SlotMove.begin", "SlotMove.finish", "SlotMove.move", "SlotMove.wait_for_agreement"),
    *("Redis.register_script", "ConnectionPool.set_retry", "Connection.retry", "Connection.is_connected"),
    *("Connection.connect", "Connection.disconnect", "Connection.send_packed_command", "Connection.read_response"),
    *("Connection.can_read", "Connection.can_read_destructive", "Redis.auto_close_connection_pool"),
    *("Connection.send_command", "Connection.should_reconnect"),
    *("Redis.execute_command", "ConnectionPool.SENSITIVE_REPR_KEYS"),
    *("RedisCluster.execute_command", "RedisCluster.pipeline", "RedisCluster.keyslot", "RedisCluster.mget_nonatomic"),
    *("RedisCluster.mset_nonatomic", "SentinelConnectionPool.owns_connection", "Sentinel.replica_for"),
    "Sentinel.sentinels",
    *("Worker.raise_unseen_error", "Metrics.__call__", "Health.__bool__"),
    *("ServerGroup.replace_by", "ServerGroup.new_logs", "ServerGroup.set_delays", "ServerGroup.servers"),
}
# The method of all fields and steps, and their module. The methods of the client call it.
_CLAUSE: Final = ("arguments", "search")
_ONLY_IN_CLIENTS: Final = ("across_slots.AcrossSlots", "broadcast.BroadcastCommands")
# The titles of the families of commands, where the name of the module is none.
_TITLES: Final = {"acl": "ACL", "hyperloglogs": "HyperLogLogs", "broadcast": "For all nodes"} | {
    "indexes": "Search",
    "json_documents": "JSON",
}
_ALIASES: Final = (
    "arguments.Argument",
    "commands.times.Duration",
    *(f"commands.base.{name}" for name in ("Key", "Keys", "Value", "Values")),
    *(f"options.{name}" for name in ("AddressLike", "Credentials", "RetryLost")),
)
_COMMAND_ALIASES: Final = (
    "sorted_sets.Scored",
    "streams.Entries",
    "json_documents.Documents",
    "indexes.Parameters",
    "indexes.Row",
)
# The classes that methods of the test kit return.
_KIT_RESULTS: Final = ("testing.chaos.director.Chaos", "testing.workers.Worker", "faults.slots.SlotMove")
_KIT_ALIASES: Final = ("group.ServerKind", "breakable.Nodes", "servers.Role", "servers.State")
_OTHER_BASES: Final = {
    "BreakableGroup": "[All servers](#all-servers)",
    "ClientError": "[ClientError](client.md#clienterror)",
    "ConnectionLost": "[ConnectionLost](client.md#connectionlost)",
    "TimeoutError": "`TimeoutError`",
}


def api_pages() -> dict[Path, str]:
    """Return the text of each page. Raises ValueError if a public name has no docstring."""
    loader = griffe.GriffeLoader(search_paths=[ROOT / name for name in ("cluster_client", "deploy", "wire")])
    client, kit, _ = (loader.load(name) for name in ("trivet_client", "trivet_deploy", "trivet_wire"))
    commands = [*client["commands.Commands"].mro(), *(client[name] for name in _ONLY_IN_CLIENTS)]
    recipes, search, classes = client["recipes"], client["search"], client["redis_py"]
    of_client = _reference([*_exported(client), client["telemetry.Spans"], client["telemetry.Metrics"]], commands)
    pages = {
        "client": [_CLIENT, _contents(client), *of_client, *_types(client, _ALIASES)],
        "commands": [_COMMANDS, *_command_tables(client, commands), *_types(client["commands"], _COMMAND_ALIASES)],
        "search": [
            _SEARCH,
            docstring(search).partition("\n\n")[2],
            _contents(search),
            *_reference([*_exported(search), client["commands.indexes.QueryOptions"]], []),
        ],
        "redis-py": [_REDIS_PY, docstring(classes).partition("\n\n")[2], *_reference(_exported(classes), [])],
        "recipes": [
            _RECIPES,
            docstring(recipes).partition("\n\n")[2],
            _contents(recipes),
            *_reference(_exported(recipes), []),
        ],
        "testing": [_TESTING, _contents(kit), *_pytest_tables(kit["pytest_plugin"]), *_test_kit(kit)],
    }
    return {DIRECTORY / f"{name}.md": "\n\n".join(parts) + "\n" for name, parts in pages.items()}


def _exported(package: griffe.Module) -> list[Any]:
    members: list[Any] = [package.members[str(name)] for name in package.exports or ()]
    return [each.final_target if each.is_alias else each for each in members]


def _contents(package: griffe.Module) -> str:
    return " · ".join(f"[{each.name}](#{each.name.lower()})" for each in _exported(package))


def _reference(objects: list[Any], elsewhere: list[griffe.Class]) -> Iterator[str]:
    """Yield a section for each object. Classes do not repeat the members of each other, or of those `elsewhere`."""
    for each in objects:
        if each.is_function:
            yield from docstrings.function_section(each, f"## {each.name}")
        elif each.is_attribute:
            yield from (f"## {each.name}", code(each.value), *docstrings.description(each, {}))
        else:
            has_constructor = each.name not in (*_RETURNED, "OptionArguments", "QueryOptions")
            yield from docstrings.class_head(each, _base_links(each, objects), has_constructor)
            described = [*elsewhere, *(base for other in each.mro() if other in objects for base in _with_bases(other))]
            yield from _members([cls for cls in _with_bases(each) if cls not in described], f"{each.name}.")


def _with_bases(cls: griffe.Class) -> list[griffe.Class]:
    return [cls, *cls.mro()]


def _base_links(cls: griffe.Class, objects: list[Any]) -> list[str]:
    names = [str(base).partition("[")[0] for base in cls.bases]
    links = _OTHER_BASES | {each.name: f"[{each.name}](#{each.name.lower()})" for each in objects}
    return [links[name] for name in names if name in links]


def _members(classes: list[griffe.Class], prefix: str) -> Iterator[str]:
    """Yield the attributes and methods of the first class. The others are bases whose members count as its own."""
    found: dict[str, Any] = {}
    for cls in classes:
        for name, member in cls.members.items():
            is_shown = (not name.startswith("_") or name == "__call__") and (name, cls.module.name) != _CLAUSE
            if is_shown and f"{cls.name}.{name}" not in _FOR_TRIVET and not _only_overrides(member, classes):
                found.setdefault(name, member)
    attributes = [each for each in found.values() if each.is_attribute]
    # The signature of a constructor shows the fields already.
    yield from docstrings.attribute_table(attributes, with_all_fields=classes[0].name in _RETURNED)
    for each in found.values():
        if each.is_function:
            yield from docstrings.function_section(each, f"### {prefix}{each.name}".replace("__", r"\_\_"))


def _only_overrides(member: Any, classes: list[griffe.Class]) -> bool:
    """Return whether a base class that has its own section says all about the member."""
    return not member.docstring and any(
        member.name in base.members for base in member.parent.mro() if base not in classes
    )


def _types(package: griffe.Module, paths: Iterable[str]) -> Iterator[str]:
    aliases = [package[path] for path in paths]
    yield "## Types in signatures"
    yield table(("name", "type", "meaning"), [(code(each.name), code(each.value), docstring(each)) for each in aliases])


def _command_tables(client: griffe.Module, families: list[griffe.Class]) -> Iterator[str]:
    for family in families:
        methods = [each for name, each in family.members.items() if not name.startswith("_") and each.is_function]
        if methods := [each for each in methods if "abstractmethod" not in each.labels]:
            yield f"## {_TITLES.get(family.module.name) or family.module.name.replace('_', ' ').capitalize()}"
            if family.path.endswith(_ONLY_IN_CLIENTS):
                yield summary(family)
            rows = [(*map(code, docstrings.call(each)), summary(each)) for each in methods]
            yield table(("method", "result", "what it does"), rows)
    yield "## Results with several parts"
    yield "These classes are in `trivet_client.results`."
    results = [each for each in client["results"].classes.values() if not each.is_alias]
    rows = [(code(cls.name), ", ".join(map(code, cls.attributes)), summary(cls)) for cls in results]
    yield table(("class", "attributes", "meaning"), rows)


def _pytest_tables(plugin: griffe.Module) -> Iterator[str]:
    fixtures = [each for name, each in plugin.members.items() if name.startswith("trivet_")]
    yield "## Fixtures"
    yield table(("fixture", "value", "meaning"), sorted(map(_fixture_row, fixtures)))
    # The plugin declares its options and markers by calls, so stand-ins for pytest record these.
    parser, config = Mock(), Mock()
    pytest_plugin.pytest_addoption(parser, Mock())
    config.pluginmanager.get_plugin.return_value = pytest_plugin._Servers(parser)
    config.getoption.return_value = None
    pytest_plugin.pytest_configure(config)
    in_file = {each.args[0]: each.args[1] for each in parser.addini.call_args_list}
    rows = []
    for option in parser.getgroup().addoption.call_args_list:
        name = option.args[0].removeprefix("--").replace("-", "_")
        usage = f"{option.args[0]} {option.kwargs.get('metavar', '')}".strip()
        rows.append((code(usage), code(name) if in_file.pop(name, None) else "", option.kwargs["help"]))
    rows += [("", code(name), meaning) for name, meaning in in_file.items()]
    markers = [each.args[1].split(": ", 1) for each in config.addinivalue_line.call_args_list]
    yield "## Options of pytest"
    yield table(("command line", "pytest.ini", "meaning"), rows)
    yield table(("marker", "meaning"), [(code(usage), meaning) for usage, meaning in markers])


def _fixture_row(fixture: Any) -> tuple[str, str, str]:
    value = str(fixture.returns).removeprefix("Iterator[").removesuffix("]")
    shown = code(value) if value.islower() else f"[{value}](#{value.lower()})"
    return code(fixture.name), shown, summary(fixture)


def _test_kit(kit: griffe.Module) -> Iterator[str]:
    # The servers come first, and what they return or raise afterwards.
    objects = sorted(_exported(kit), key=lambda each: "BreakableGroup" not in map(str, getattr(each, "bases", ())))
    shared = _with_bases(kit["testing.breakable.BreakableGroup"])
    yield "## All servers"
    yield "[LocalCluster](#localcluster), [LocalSentinels](#localsentinels) and [LocalServer](#localserver) have these."
    for cls in reversed(shared):
        yield from docstrings.description(cls, {})
    yield from _members(shared, "")
    yield from _reference([*objects, *(kit[name] for name in _KIT_RESULTS)], shared)
    yield from _types(kit["testing"], _KIT_ALIASES)


if __name__ == "__main__":
    for page, text in api_pages().items():
        page.write_text(text)
