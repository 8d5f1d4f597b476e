"""Kill the nodes of a cluster with the defaults of `trivet up`, one at a time, while clients read and write."""

import itertools
import math
import random
import threading
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from trivet_client import ClientError, sync
from trivet_deploy.histories.appends import check_list
from trivet_deploy.histories.linearizability import check_register
from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.internal.bench.outages import default_cluster

_WORKERS: Final = 4
# A hash tag for each shard.
_TAGS: Final = ("{a}", "{b}", "{c}")
_KINDS: Final = (Kind.APPEND, Kind.REGISTER_WRITE, Kind.REGISTER_READ)


def kill_in_cluster(kills: int, seed: int) -> list[Operation]:
    """Return the history. Raises AssertionError if it has lost or doubled a write, or is not linearizable."""
    rng, stop = random.Random(seed), threading.Event()
    with default_cluster("trivet", is_sync=True) as cluster, ThreadPoolExecutor(_WORKERS) as pool:
        workers = [pool.submit(_work, cluster.url, f"{seed}.{number}", stop) for number in range(_WORKERS)]
        try:
            for _ in range(kills):
                time.sleep(rng.uniform(0.1, 0.3))
                tag = rng.choice(_TAGS)
                cluster.kill(cluster.primary_of(tag) if rng.random() < 0.75 else cluster.replicas_of(tag)[0])
                # Some nodes start again during their failover, and some after it.
                time.sleep(rng.uniform(0, 0.6))
                cluster.restore()
        finally:
            stop.set()
        history = [operation for worker in workers for operation in worker.result()]
        with sync.ClusterClient.from_url(cluster.url) as client:
            history += [_run(client, "final", Kind.REGISTER_READ, tag, None) for tag in _TAGS]
            check_history(
                history, {f"{tag}list": [each.decode() for each in client.lrange(f"{tag}list", 0, -1)] for tag in _TAGS}
            )
    return history


def check_history(history: Sequence[Operation], lists: Mapping[str, Sequence[str]]) -> None:
    """`lists` has the final values of the keys of the appends. All other keys are registers."""
    for key in sorted({operation.key for operation in history}):
        operations = [operation for operation in history if operation.key == key]
        if key in lists:
            read = Operation("final", Kind.READ, key, 0, None, math.inf, math.inf)
            found = check_list(operations, [(read, lists[key])], lambda append: append.result)
            assert not found.lost, f"{key} has lost {found.lost[:5]}"
            assert not found.doubled, f"{key} has {found.doubled[:5]} twice"
            assert not found.outdated, f"{key} is not linearizable: {found.outdated[:5]}"
        else:
            check = check_register(key, operations)
            assert check.is_decided and check.unexplained is None, f"{key} is not linearizable: {check}"


def _work(url: str, name: str, stop: threading.Event) -> list[Operation]:
    rng, numbers, history = random.Random(name), itertools.count(), []
    with sync.ClusterClient.from_url(url) as client:
        while not stop.wait(0.002):
            history.append(_run(client, name, rng.choice(_KINDS), rng.choice(_TAGS), f"{name}.{next(numbers)}"))
    return history


def _run(client: sync.ClusterClient, worker: str, kind: Kind, tag: str, value: str | None) -> Operation:
    key = f"{tag}list" if kind is Kind.APPEND else f"{tag}register"
    operation = Operation(worker, kind, key, 0, value, time.monotonic())
    try:
        if kind is Kind.REGISTER_WRITE:
            client.set(key, value)
        elif kind is Kind.APPEND:
            operation.result = client.rpush(key, value)
        elif (found := client.get(key)) is not None:
            operation.result = found.decode()
    except ClientError as error:
        operation.error = repr(error)
    operation.ended_s = time.monotonic()
    return operation
