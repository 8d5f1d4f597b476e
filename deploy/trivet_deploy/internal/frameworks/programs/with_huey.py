"""Tasks of huey."""

from huey import RedisHuey

from trivet_deploy.internal.frameworks.ledger import Entry, note
from trivet_deploy.internal.frameworks.programs import servers

if servers.URL:
    huey = RedisHuey(url=servers.URL)
else:
    huey = RedisHuey(connection_pool=servers.through_sentinels().connection_pool)


def run(number: int) -> None:
    note(Entry.RAN, number)


task = huey.task()(run)


def send(number: int) -> None:
    task(number)
