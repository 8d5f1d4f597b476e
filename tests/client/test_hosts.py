"""The client in the programs that host applications, and beside libraries that replace parts of Python."""

import os
import signal
import socket
import subprocess
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import celery
import pytest
from celery.exceptions import SoftTimeLimitExceeded

from tests.support.certificates import Certificates
from tests.support.processes import HOST, free_port, run_program, start_redis_server, wait_until
from trivet_client.sync import Client
from trivet_client.sync.recipes import WorkQueue

pytestmark = pytest.mark.long

PATIENCE_S = 60
GUNICORN = "gunicorn application:wsgi --preload --bind fd://{fd} --timeout 120"
UVICORN = "uvicorn application:asgi --fd {fd} --lifespan off --loop"
WEB_SERVERS = [
    pytest.param(f"{UVICORN} asyncio", id="uvicorn"),
    pytest.param(f"{UVICORN} uvloop", id="uvicorn on uvloop", marks=pytest.mark.release),
    pytest.param(f"{GUNICORN} --workers 2", id="gunicorn", marks=pytest.mark.release),
    pytest.param(f"{GUNICORN} --threads 4", id="gunicorn with threads", marks=pytest.mark.release),
    pytest.param(f"{GUNICORN} --worker-class gevent", id="gunicorn with gevent", marks=pytest.mark.release),
]


@contextmanager
def hosting(command, server, directory, **options):
    environment = os.environ | {"STORE_URL": f"redis://{HOST}:{server.port}", "HOME": str(directory)}
    with (directory / "host.log").open("w") as log:
        process = subprocess.Popen(
            [sys.executable, "-m", *command.split()],
            cwd=Path(__file__).parent,
            env=environment,
            stdout=log,
            stderr=log,
            start_new_session=True,
            **options,
        )
    try:
        yield
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def check_promises(server, request):
    """While one request works for longer than all TTLs, its lock, load and job stay its own, and others are served."""
    with Client(*server.address) as client, ThreadPoolExecutor(5) as threads:
        queue = WorkQueue(client, "jobs", visibility_s=4)
        queue.enqueue("job")
        working = threads.submit(request, "work")
        try:
            wait_until(lambda: client.get("runs") or (working.done() and working.result()), PATIENCE_S, "the job runs")
            owners = client.get("lock:{held}"), client.hget("cache:{loaded:key}", "owner")
            assert sorted(map(int, threads.map(request, ["visit"] * 20))) == list(range(1, 21))
            assert queue.take(5) is None
            assert (client.get("lock:{held}"), client.hget("cache:{loaded:key}", "owner")) == owners
            assert None not in owners
        finally:
            client.rpush("go", 1)
        assert working.result() == "done"
        assert (client.exists("lock:{held}"), client.xlen("queue:{jobs}"), client.get("runs")) == (0, 0, b"1")


@pytest.mark.parametrize("arguments", WEB_SERVERS)
def test_web_servers(arguments, own_redis_server, tmp_path):
    def request(path):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{HOST}:{listener.getsockname()[1]}/{path}", timeout=PATIENCE_S) as response:
            return response.read().decode()

    with socket.create_server((HOST, 0)) as listener:
        command = arguments.format(fd=listener.fileno())
        with hosting(command, own_redis_server, tmp_path, pass_fds=[listener.fileno()]):
            check_promises(own_redis_server, request)
    assert "Traceback" not in (tmp_path / "host.log").read_text()


@pytest.mark.release
def test_the_prefork_pool_of_celery(own_redis_server, tmp_path):
    def request(name):
        # The results of one Celery object cannot be awaited from several threads.
        with celery.Celery(broker=url, backend=url, set_as_current=False) as tasks:
            result = tasks.send_task(name)
            wait_until(lambda: is_ready(tasks, result), PATIENCE_S, name)
            meta = tasks.backend.get_task_meta(result.id)
        if isinstance(meta["result"], Exception):
            raise meta["result"]
        return meta["result"]

    def is_ready(tasks, result):
        return tasks.backend.get_task_meta(result.id)["status"] in ("SUCCESS", "FAILURE")

    url = f"redis://{HOST}:{own_redis_server.port}/1"
    command = "celery -A application.tasks worker --pool prefork --concurrency 2 --without-mingle --without-gossip"
    with hosting(command, own_redis_server, tmp_path):
        for _ in range(4):
            with pytest.raises(SoftTimeLimitExceeded):
                request("overrun")
            wait_until(lambda: not own_redis_server.call("EXISTS", "lock:{held}"), PATIENCE_S, "the lock is free")
        check_promises(own_redis_server, request)


EVENTLET = "import eventlet; eventlet.monkey_patch()"
GEVENT = "from gevent import monkey; monkey.patch_all()"
GREEN_THREADS = """
    import sys
    if sys.argv[3] == "import first":
        import trivet_client.sync.recipes
    {patch}
    import threading, time
    from trivet_client.sync import Client, recipes

    client, popped = Client("127.0.0.1", int(sys.argv[2])), []
    threads = [threading.Thread(target=lambda: popped.append(client.blpop("jobs")[1])) for _ in range(5)]
    for thread in threads:
        thread.start()
    # On a busy machine this can take seconds, and a renewal would wait behind it.
    client.set("large", bytes(5_000_000))
    assert client.get("large") == bytes(5_000_000)
    with recipes.Lock(client, "a", ttl_s=6) as lease:
        ends_at = time.monotonic() + lease.valid_for_s
        while time.monotonic() + lease.valid_for_s < ends_at + 0.5:
            lease.check()
            time.sleep(0.01)
        client.rpush("jobs", *range(5))
        for thread in threads:
            thread.join()
    print(sorted(map(int, popped)))
"""


@pytest.mark.release
@pytest.mark.parametrize(("patch", "order"), [(EVENTLET, "patch first"), (GEVENT, "import first")])
def test_green_threads(own_redis_server, patch, order):
    assert run_program(GREEN_THREADS.format(patch=patch), *own_redis_server.address, order) == "[0, 1, 2, 3, 4]"


@pytest.mark.release
def test_a_green_thread_replaces_a_late_poller(own_redis_server):
    program = """
        import eventlet; eventlet.monkey_patch()
        import select, sys
        from trivet_client.sync import Client

        def late(readers, writers, others, timeout_s):
            return punctual(readers, writers, others, timeout_s and timeout_s + 1)

        punctual, select.select = select.select, late
        client = Client(sys.argv[1], int(sys.argv[2]))
        print([thread.wait() for thread in [eventlet.spawn(client.blpop, "jobs", 2) for _ in range(2)]])
    """
    assert run_program(program, *own_redis_server.address) == "[None, None]"


FROZEN_TIME = """
    import asyncio, sys
    import freezegun, time_machine, trio
    from trivet_client import Client, recipes, sync
    from trivet_client.sync import recipes as blocking

    port = int(sys.argv[2])

    async def main():
        async with Client("127.0.0.1", port) as client:
            lock = recipes.Lock(client, "a", ttl_s=600)
            async with lock as lease:
                {jump}
                lease.check()
                try:
                    await lock.acquire(0.05)
                except recipes.LockTimeout:
                    print("timeout")
            assert await recipes.WorkQueue(client, "a").take(0.02) is None

    with {freeze} as frozen:
        asyncio.run(main())
        trio.run(main)
        with sync.Client("127.0.0.1", port) as client, blocking.Lock(client, "a") as lease:
            {jump}
            lease.check()
"""
RETRY_IN_FROZEN_TIME = """
    import asyncio, freezegun, sys
    from trivet_client import Client, ClusterUnavailable

    async def main():
        try:
            await Client(sys.argv[1], 0, retry_timeout_s=0.2).get("a")
        except ClusterUnavailable:
            print("unavailable")

    with freezegun.freeze_time("2001-01-01"):
        asyncio.run(main())
"""


@pytest.mark.parametrize(
    ("freeze", "jump"),
    [
        ('freezegun.freeze_time("2001-01-01")', "frozen.tick(3600)"),
        pytest.param('time_machine.travel("2001-01-01", tick=False)', "frozen.shift(3600)", marks=pytest.mark.release),
    ],
)
def test_frozen_time(own_redis_server, freeze, jump):
    assert run_program(FROZEN_TIME.format(freeze=freeze, jump=jump), *own_redis_server.address) == "timeout\ntimeout"


def test_retries_end_in_frozen_time(tmp_path):
    assert run_program(RETRY_IN_FROZEN_TIME, tmp_path / "missing.sock") == "unavailable"


@pytest.mark.release
@pytest.mark.parametrize("patch", [EVENTLET, GEVENT])
def test_tls_with_a_context_from_before_the_patch(tmp_path, patch):
    program = f"""
        import sys
        from trivet_client.sync import Client
        client = Client.from_url(sys.argv[1])
        {patch}
        client.set("a", bytes(300_000))
        print(len(client.get("a")))
    """
    files, port = Certificates(tmp_path), free_port()
    with start_redis_server(tmp_path, *files.options(port)):
        query = f"ssl_ca_certs={files.authority}&ssl_certfile={files.certificate}&ssl_keyfile={files.key}"
        assert run_program(program, f"rediss://{HOST}:{port}?{query}") == "300000"
