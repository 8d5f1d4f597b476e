# Generated from trivet_client/recipes/base.py by generate.py. Do not edit.
"""The base class of the recipes, their views of a client, and their warnings."""

import logging
import math
from typing import Any, Final, NamedTuple, TypeVar
from weakref import WeakKeyDictionary

from trivet_client.arguments import Argument
from trivet_client.clock import monotonic
from trivet_client.errors import ClientError, ClusterUnavailable, ConnectionLost
from trivet_client.events import LOGGER
from trivet_client.recipes.shared import checks
from trivet_client.recipes.shared.keys import tagged_key
from trivet_client.sync.client import BaseClient
from trivet_client.sync.dispatcher import Dispatcher, shallow_copy

C = TypeVar("C", bound=BaseClient[Any])

# These steps keep or give back a lease or a job. They ignore `fail_fast` and `max_waiting_calls`, which are meant to
# refuse new work: if they failed in a short stall, a lock would stay held and a job would run again.
_STEPS_OF_HOLDERS: Final = frozenset({"release", "renew", "store", "ack", "fail", "extend"})
_WARN_EVERY_S: Final = 60.0
# For the runtime of each client: when each message was last a warning.
_WARNED_AT: Final[WeakKeyDictionary[object, dict[str, float]]] = WeakKeyDictionary()


class Stepping:
    """The base of all that sends named steps through one client."""

    _client: BaseClient[bytes]

    def _for(self, step: str) -> BaseClient[bytes]:
        return step_view(self._client, self, step)


class Recipe(Stepping):
    """A named object on the servers. Each step that it sends through `_client` must be safe to run twice."""

    def __init__(self, client: BaseClient[Any], kind: str, name: str | bytes) -> None:
        self.name = name
        self._client = repeating_view(client)
        self._kind = kind
        self._name = checks.name("name", name)

    def _key(self, *parts: Argument) -> bytes:
        """Return `kind:{name:parts}`. The parts choose the slot. Append suffixes for more keys in that slot."""
        return tagged_key(self._kind, self._name, *parts)


def step_view(client: C, recipe: object, step: str) -> C:
    """Return the view for a step. Its events and spans have a name such as `WorkQueue.enqueue`."""
    if client.options.on_event is None and step not in _STEPS_OF_HOLDERS:
        return client
    view = shallow_copy(client)
    view._dispatcher = shallow_copy(client._dispatcher)
    view._dispatcher.is_patient = step in _STEPS_OF_HOLDERS
    view._dispatcher.recipe = f"{type(recipe).__name__}.{step}"
    return view


def hasty_view(client: C, timeout_s: float) -> C:
    """Return a view for steps with a fallback. Each has `timeout_s`, until one has waited that long in vain."""
    return client.with_options(retry_timeout_s=timeout_s, fail_fast=True, fail_fast_after_s=math.inf)


def warn(client: BaseClient[Any], message: str, *arguments: object) -> None:
    """Log a warning once a minute for all recipes of the client, and its repetitions at the level DEBUG."""
    warned_at, now = _WARNED_AT.setdefault(client._dispatcher.runtime, {}), monotonic()
    is_due = now - warned_at.get(message, -math.inf) >= _WARN_EVERY_S
    if is_due:
        warned_at[message] = now
    LOGGER.log(logging.WARNING if is_due else logging.DEBUG, message, *arguments)


def log_failure(client: BaseClient[Any], error: ClientError, message: str, *arguments: object) -> None:
    """Log an error that no caller sees. An outage needs no warning, because the client logs the shard's failure."""
    shell = client._dispatcher.runtime.latest
    if type(error) in (ClusterUnavailable, ConnectionLost) and shell is not None and shell.machine.shards.troubled:
        LOGGER.debug(f"{message}: %s", *arguments, error)
    else:
        warn(client, f"{message}: %s", *arguments, error)


class _Views(NamedTuple):
    made_for: Dispatcher
    repeating: BaseClient[bytes]
    once: BaseClient[bytes]


def repeating_view(client: BaseClient[Any]) -> BaseClient[bytes]:
    """Return a view that asks only primaries, returns bytes, and repeats any command after a lost reply."""
    return _views(client).repeating


def once_view(client: BaseClient[Any]) -> BaseClient[bytes]:
    """As repeating_view(), but the view repeats no command."""
    return _views(client).once


def _views(client: BaseClient[Any]) -> _Views:
    """The client keeps them, because checking their options takes longer than a command."""
    if not isinstance(client, BaseClient):
        package = BaseClient.__module__.removesuffix(".client")
        raise TypeError(f"expected a client of {package}, not {type(client).__module__}.{type(client).__name__}")
    views: _Views | None = vars(client).get("_recipe_views")
    # A copy of a client with other options also has the attributes of the original.
    if views is None or views.made_for is not client._dispatcher:
        repeating = client.as_bytes().with_options(retry_lost="always", read_from_replicas=False, use_near_cache=False)
        views = _Views(client._dispatcher, repeating, repeating.with_options(retry_lost="never"))
        vars(client)["_recipe_views"] = views
    return views
