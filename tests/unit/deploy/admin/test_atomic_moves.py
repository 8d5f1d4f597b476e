"""What the tools say while they wait for an atomic slot move."""

from types import SimpleNamespace

from trivet_deploy.admin.cluster import atomic
from trivet_deploy.admin.cluster.view import Export
from trivet_deploy.admin.queries.runtime import TRIO


async def test_a_move_that_keeps_trying_is_reported_once(monkeypatch):
    def export(state, message):
        return Export(name="move", source="a", target="b", slots=(1,), state=state, message=message)

    retries = [export("waiting-to-pause", f"Trying again after attempt {number}. Slow") for number in (3, 4, 5)]
    answers = iter([*retries[1:], export("success", "")])

    async def exports(_source):
        return [next(answers)]

    monkeypatch.setattr(atomic, "_exports", exports)
    notices = []
    cluster, source = SimpleNamespace(notify=notices.append, runtime=TRIO), SimpleNamespace(address="a:1")
    await atomic.follow(cluster, source, retries[0], lambda _: None)
    assert notices == ["a:1: Trying again after attempt 4. Slow"]
