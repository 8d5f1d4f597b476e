"""Describes the allowed commands of a selector as the rules that make it, as short as Redis does.

The rules start with all commands or none. Then follow the categories that fit best, and single commands for the rest.
(Redis: ACLDescribeSelectorCommandRules.)

This ignores JSON and search, because Redis 7.0 and older releases refuse a file that names their commands. If
its result would change the permissions for these commands, the rules are shown as they were given, as in Redis 7.2. So
they name JSON or search only if the user has done so.
"""

import attrs

from trivet_wire.acl.categories import CATEGORIES
from trivet_wire.acl.selector import Selector


def command_rules(selector: Selector) -> bytes:
    """Return the rules for the commands, separated by spaces."""
    if selector.described is None:
        selector.described = b" ".join(_rules(selector))
    return selector.described


def _rules(selector: Selector) -> list[bytes]:
    older = selector.catalog.without_modules
    rules = _short_rules(attrs.evolve(selector, catalog=older, commands=selector.commands.intersection(older.names())))
    built = Selector(selector.catalog)
    for rule in rules:
        built.apply(rule)
    if built.commands != selector.commands or any(name not in older for name in selector.first_arguments):
        return [rules[0], *selector.given_rules]
    return rules


def _short_rules(selector: Selector) -> list[bytes]:
    adds = not selector.future_commands
    sign = b"+" if adds else b"-"
    rules = [b"-@all" if adds else b"+@all"]
    built = Selector(selector.catalog)
    built.apply(rules[0])
    for category in _best_categories(selector, adds) if selector.commands != built.commands else ():
        rules.append(sign + b"@" + category.encode())
        built.apply(rules[-1])
    return rules + _single_commands(selector, built)


def _best_categories(selector: Selector, adds: bool) -> list[str]:
    """Return the categories to add or remove, the best one first.

    A category fits if more of its commands agree with the selector than not. The one with the fewest differences is the
    best. The next ones are then compared without the commands that it has covered.
    """
    rest = selector.copy()
    chosen: list[str] = []
    while True:
        best, best_rank = "", (0, 0)
        for category in CATEGORIES:
            different, same = _count(rest, category, adds)
            rank = (different, -same)
            if category not in chosen and same > different and (not best or rank < best_rank):
                best, best_rank = category, rank
        if not best:
            return chosen
        chosen.append(best)
        rest.apply(b"%s@%s" % (b"-" if adds else b"+", best.encode()))


def _count(selector: Selector, category: str, adds: bool) -> tuple[int, int]:
    """Return how many commands of a category the selector does not treat like the rule, and how many it does."""
    names = selector.catalog.in_category(category)
    allowed = len(selector.commands.intersection(names))
    return (len(names) - allowed, allowed) if adds else (allowed, len(names) - allowed)


def _single_commands(selector: Selector, built: Selector) -> list[bytes]:
    rules = []
    # A container comes before its subcommands, because its rule includes them.
    for name in sorted(selector.catalog.names()):
        is_allowed = name in selector.commands
        if is_allowed is not (name in built.commands):
            rules.append((b"+" if is_allowed else b"-") + name.encode())
            built.set_command(name, allowed=is_allowed)
        if not is_allowed:
            rules += [b"+%s|%s" % (name.encode(), word) for word in selector.first_arguments.get(name, ())]
    return rules
