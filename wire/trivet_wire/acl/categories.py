"""The categories of commands (`@read`, `@admin`, ...), and the catalog of a server's commands by category."""

from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from typing import Final

# In the order of ACL CAT and COMMAND INFO.
CATEGORIES: Final = (
    *("keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo"),
    *("stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection", "transaction", "scripting"),
)
# Redis 8 has these from its modules. Redis 7.0 knows neither them nor their commands.
MODULE_CATEGORIES: Final = ("json", "search")


def all_categories(flags: Iterable[str], given: Sequence[str]) -> list[str]:
    """Return the `given` categories and those that a command's flags imply. (Redis: setImplicitACLCategories.)

    As in Redis 8, the flags of a search command imply nothing. So `+@read +@write` does not allow FT.CREATE.
    """
    if "search" in given:
        return [category for category in (*CATEGORIES, *MODULE_CATEGORIES) if category in given]
    words = set(flags)
    categories = set(given)
    for flag in ("write", "pubsub", "blocking"):
        if flag in words:
            categories.add(flag)
    if "readonly" in words and "scripting" not in given:
        categories.add("read")
    if "admin" in words:
        categories.update(("admin", "dangerous"))
    categories.add("fast" if "fast" in words else "slow")
    return [category for category in (*CATEGORIES, *MODULE_CATEGORIES) if category in categories]


class CommandCatalog:
    """All commands and subcommands of a server. Names are in lower case; a subcommand's is `container|name`."""

    def __init__(self, categories: Mapping[str, Sequence[str]], writers: Sequence[str] = ()) -> None:
        """`categories` are those of each command by its name. `-@write` denies the `writers` in any category."""
        self.writers = writers
        self._categories = dict(categories)
        self._subcommands: dict[str, list[str]] = {}
        self._by_category: dict[str, list[str]] = {}
        for name, own in categories.items():
            for category in own:
                self._by_category.setdefault(category, []).append(name)
            container, bar, _ = name.partition("|")
            if bar:
                self._subcommands.setdefault(container, []).append(name)

    def names(self) -> Iterable[str]:
        return self._categories

    def __contains__(self, name: str) -> bool:
        return name in self._categories

    def subcommands(self, name: str) -> list[str]:
        """Return the full names of a command's subcommands."""
        return self._subcommands.get(name, [])

    def in_category(self, category: str) -> Sequence[str]:
        return self._by_category.get(category, [])

    def categories(self) -> list[str]:
        """Return the names for ACL CAT."""
        return [*CATEGORIES, *(category for category in MODULE_CATEGORIES if self.in_category(category))]

    @cached_property
    def without_modules(self) -> "CommandCatalog":
        """A catalog without the commands of JSON and search."""
        return CommandCatalog(
            {name: each for name, each in self._categories.items() if set(each).isdisjoint(MODULE_CATEGORIES)}
        )
