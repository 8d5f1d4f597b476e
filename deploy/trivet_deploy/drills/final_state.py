"""Reads the state of the servers after a drill, and removes the drill's keys."""

from collections.abc import Callable, Sequence
from itertools import pairwise, starmap

import trio

from trivet_client import BaseClient
from trivet_deploy.drills.keys import one_key_per_range
from trivet_deploy.drills.recording import Recording, Value
from trivet_deploy.histories.operations import Kind
from trivet_wire.connection import Reply
from trivet_wire.slots import SLOT_COUNT

_BATCH = 1000


async def read_final_state(
    client: BaseClient[bytes], recording: Recording, timeout_s: float, tries_each_slot: bool = True
) -> None:
    """Fill in the final values and the unserved slots of a recording.

    After `timeout_s` seconds without a success, the other slots count as unserved, and the other keys as unreadable.
    Unless it `tries_each_slot`, one write stands for each range of slots that has one owner, or none.
    """
    recording.unserved_slots = list(range(SLOT_COUNT))
    first_slots = tuple(range(SLOT_COUNT) if tries_each_slot else (first for first, _ in client.topology.ranges))
    ranges = starmap(range, pairwise((*first_slots, SLOT_COUNT)))
    # On a busy machine this takes long, so it comes before the time limit.
    keys = list(zip(one_key_per_range(recording.key_prefix, first_slots), ranges, strict=True))
    with trio.move_on_after(timeout_s) as limit:

        def extend_limit() -> None:
            limit.deadline = trio.current_time() + timeout_s

        await _check_slots(client, recording, keys, extend_limit)
        await _read_values(client, recording, extend_limit)


async def remove_keys(client: BaseClient[bytes], prefix: str) -> None:
    """Delete the keys with this prefix, which has no special character of patterns. Raises ClientError."""
    assert prefix, "the application's keys must stay"
    keys = [key async for key in client.scan_iter(f"{prefix}*", _BATCH)]
    for start in range(0, len(keys), _BATCH):
        async with client.pipeline() as pipeline:
            for key in keys[start : start + _BATCH]:
                pipeline.command("DEL", key)
            await pipeline.execute()


async def _check_slots(
    client: BaseClient[bytes], recording: Recording, keys: Sequence[tuple[str, range]], on_success: Callable[[], None]
) -> None:
    """Write `keys`, each of which stands for some slots. Leave only the slots with an error in `unserved_slots`."""
    for start in range(0, len(keys), _BATCH):
        batch = keys[start : start + _BATCH]
        async with client.pipeline() as pipeline:
            for key, _ in batch:
                pipeline.set(key, b"served", ex=60)
            results = await pipeline.execute(raise_on_error=False)
        served = {slot for (_, slots), result in zip(batch, results, strict=True) if result is True for slot in slots}
        recording.unserved_slots = [slot for slot in recording.unserved_slots if slot not in served]
        if served:
            on_success()


async def _read_values(client: BaseClient[bytes], recording: Recording, on_success: Callable[[], None]) -> None:
    """Read the present value of each key that workers have written. Leave out those with an error."""
    lists = {operation.key for operation in recording.operations_of(Kind.APPEND)}
    strings = recording.operations_of(Kind.WRITE, Kind.REGISTER_WRITE, Kind.INCREMENT)
    keys = sorted(lists | {operation.key for operation in strings})
    for start in range(0, len(keys), _BATCH):
        batch = keys[start : start + _BATCH]
        async with client.pipeline() as pipeline:
            for key in batch:
                pipeline.command(*(("LRANGE", key, 0, -1) if key in lists else ("GET", key)))
            replies = await pipeline.execute(raise_on_error=False)
        values = {
            key: _value(reply) for key, reply in zip(batch, replies, strict=True) if not isinstance(reply, Exception)
        }
        recording.final_values |= values
        if values:
            on_success()


def _value(reply: Reply) -> Value:
    if isinstance(reply, list):
        return [each.decode() for each in reply]
    return None if reply is None else str(reply.decode())
