"""What the tests of the client share: concurrent tasks, clients, and faults."""

import contextlib
import random
import time

import anyio

from trivet_client import ClientError
from trivet_deploy import LocalCluster, LocalSentinels
from trivet_deploy.faults.rules import Rule
from trivet_wire import errors


def connect(shell, servers, **options):
    if not isinstance(servers, LocalSentinels):
        kind = shell.ClusterClient if isinstance(servers, LocalCluster) else shell.Client
        return kind.from_url(servers.url, **options)
    sentinels = ",".join(f"{host}:{port}" for host, port in servers.sentinels)
    return shell.Client.from_url(f"redis+sentinel://{sentinels}/{servers.service_name}", **options)


def machine_of(client):
    return getattr(client, "blocking", client)._dispatcher.runtime.latest.machine


def stall(client, seconds):
    """Block the event loop. A blocking client stands still too, as when another thread keeps the interpreter."""
    machine_of(client).host.apply(time.sleep, seconds)


def refusing_only(servers, *commands):
    """Return a block in which these commands get LOADING, and the others of their pipeline run."""
    ports = [node.port for node in servers.nodes]
    return servers._ruled(Rule("refuse", ports, commands=commands, error=errors.LOADING.decode()))


async def break_links(servers):
    async with servers.clients_cut():
        await anyio.sleep(0.01)


async def during_a_break(client, *lines):
    """One pipeline ends the subscriber's link and runs the commands, so the subscriber cannot be back in between."""
    pipeline = client.pipeline()
    for line in ("CLIENT KILL TYPE pubsub", *lines):
        pipeline.command(*line.split())
    await pipeline.execute()


def primary_and_replica(servers):
    if isinstance(servers, LocalCluster):
        return servers.primary_of("a"), *servers.replicas_of("a")
    return sorted(servers.nodes, key=lambda node: node.role)


async def ask(node, line):
    with contextlib.suppress(OSError, anyio.EndOfStream, anyio.BrokenResourceError):
        async with await anyio.connect_tcp(node.host, node.port) as stream:
            await stream.send(line + b"\r\n")
            return await stream.receive()


async def time_of_first_write(node):
    while await ask(node, b"SET {a}probe 1") != b"+OK\r\n":  # noqa: ASYNC110
        await anyio.sleep(0.002)
    return time.monotonic()


async def kill_primary(servers):
    """In a cluster, this is the primary of the key `a`."""
    servers.kill(servers.primary_of("a") if isinstance(servers, LocalCluster) else servers.primary)


async def fail_over(servers):
    servers.failover(*["a"] * isinstance(servers, LocalCluster))


async def after(delay_s, function, *arguments):
    """Return the result or the error of a later call."""
    await anyio.sleep(delay_s)
    try:
        return await function(*arguments)
    except ClientError as error:
        return error


async def lasting(fault, duration_s):
    async with fault:
        await anyio.sleep(duration_s)


async def together(*functions):
    """Return the results of concurrent calls."""
    results = [None] * len(functions)

    async def run(index):
        results[index] = await functions[index]()

    async with anyio.create_task_group() as tasks:
        for index in range(len(functions)):
            tasks.start_soon(run, index)
    return results


async def repeatedly(step, times, tasks):
    """Call `step` so many times in each task. The pauses spread the calls over several faults."""

    async def run():
        for _ in range(times):
            await pause()
            await step()

    await together(*[run] * tasks)


async def pause():
    await anyio.sleep(random.choice((0, 0.001, 0.2, 1)))
