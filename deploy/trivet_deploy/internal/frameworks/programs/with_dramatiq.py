"""Messages of dramatiq."""

from typing import Any

import dramatiq
from dramatiq.brokers.redis import RedisBroker

from trivet_deploy.internal.frameworks.ledger import Entry, note
from trivet_deploy.internal.frameworks.programs import servers

_make: Any = RedisBroker
dramatiq.set_broker(_make(url=servers.URL) if servers.URL else _make(client=servers.through_sentinels()))


def run(number: int) -> None:
    note(Entry.RAN, number)


actor = dramatiq.actor(run)


def send(number: int) -> None:
    actor.send(number)
