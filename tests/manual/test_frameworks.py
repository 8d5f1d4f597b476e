"""The files of docs/proxy.md and docs/to-a-cluster.md, in real workers and web servers, outlast a killed primary."""

import os
import re
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from urllib.parse import urlsplit

import httpx
import pytest
from redis import Redis, TimeoutError

from tests.support.manual import ROOT, examples
from tests.support.processes import HOST, call, wait_until
from trivet_deploy import LocalCluster, LocalSentinels

pytestmark = pytest.mark.long

PATIENCE_S = 120
PAGE = (ROOT / "docs/proxy.md").read_text()


class Project:
    """A folder with the files of the page, and the programs that run in it."""

    def __init__(self, folder, stack):
        self.folder = folder
        self._stack = stack

    def save(self, blocks, ports):
        """Save each block under the name in its first line. `ports` replaces those of the page."""
        for block in blocks:
            text = re.sub(r"\b\d{4,5}\b", lambda match: str(ports[int(match[0])]), block)
            (self.folder / block.split()[1]).write_text(text)

    def append(self, name, text):
        with (self.folder / name).open("a") as file:
            file.write(text)

    def start(self, name, *arguments, **options):
        """Start Python with these arguments. Its output goes to NAME.log."""
        with (self.folder / f"{name}.log").open("w") as log:
            command, environment = [sys.executable, "-u", *arguments], os.environ | {"HOME": str(self.folder)}
            process = subprocess.Popen(
                command, cwd=self.folder, env=environment, stdout=log, stderr=log, start_new_session=True, **options
            )
        self._stack.callback(self._end, process)
        return process

    def start_worker(self, command, *options):
        assert f"`{command}`" in PAGE
        return self.start("worker", "-m", *command.split(), *options)

    @contextmanager
    def serving(self, command):
        """Start a web server on the socket `{fd}`, and yield a browser for it."""
        with socket.create_server((HOST, 0)) as listener:
            self.start("web", "-m", *command.format(fd=listener.fileno()).split(), pass_fds=[listener.fileno()])
            url = f"http://{HOST}:{listener.getsockname()[1]}"
        # A server may close an idle connection at any time.
        with httpx.Client(
            base_url=url, timeout=PATIENCE_S, trust_env=False, headers={"Connection": "close"}
        ) as browser:
            yield browser

    def wait_for(self, name, text):
        wait_until(lambda: text in (self.folder / f"{name}.log").read_text(), PATIENCE_S, f"{name} prints {text!r}")

    @staticmethod
    def _end(process):
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.fixture
def project(tmp_path):
    with ExitStack() as stack:
        yield Project(tmp_path, stack)


@pytest.fixture
def cluster():
    """Its timeout is so long that a busy machine causes no failover."""
    servers = LocalCluster(sync=True, down_after_ms=10_000)
    servers.uses_links = False
    with servers:
        yield servers


def node_ports(cluster):
    return {7000 + number: node.port for number, node in enumerate(cluster.nodes)}


DJANGO_SETTINGS = """
SECRET_KEY = "test"
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "views"
MIDDLEWARE = ["django.contrib.sessions.middleware.SessionMiddleware"]
LOGGING = {"version": 1, "handlers": {"log": {"class": "logging.StreamHandler"}}, "root": {"handlers": ["log"]}}
"""
DJANGO_VIEWS = """
from django.core.cache import cache
from django.http import JsonResponse
from django.urls import path

PRICES = {f"price:{number}": [number] for number in range(20)}

def fill(request):
    cache.set_many(PRICES)
    assert cache.add("stock", 1) and not cache.add("stock", 5) and cache.incr("stock", 2) == 3
    assert cache.touch("stock", None) and cache.touch("stock", 600) and "stock" in cache
    assert cache.delete("stock") and cache.get("stock") is None
    return JsonResponse(cache.get_many(PRICES))

def visit(request):
    request.session["visits"] = request.session.get("visits", 0) + 1
    return JsonResponse({"visits": request.session["visits"], "prices": len(cache.get_many(PRICES))})

def forget(request):
    cache.delete_many(PRICES)
    return visit(request)

def clear(request):
    cache.clear()
    return visit(request)

urlpatterns = [path(view.__name__, view) for view in (fill, visit, forget, clear)]
"""


def test_django_keeps_its_sessions_and_its_cache(project, cluster):
    project.save(examples("docs/to-a-cluster.md", "python", "Django"), node_ports(cluster))
    project.append("settings.py", DJANGO_SETTINGS)
    project.append("views.py", DJANGO_VIEWS)
    gunicorn = "gunicorn django.core.wsgi:get_wsgi_application() --env DJANGO_SETTINGS_MODULE=settings"
    with project.serving(gunicorn + " --bind fd://{fd} --threads 2 --timeout 0") as browser:
        assert browser.get("/fill").json() == {f"price:{number}": [number] for number in range(20)}
        assert browser.get("/visit").json() == {"visits": 1, "prices": 20}

        cluster.kill(cluster.primary_of(f":1:django.contrib.sessions.cache{browser.cookies['sessionid']}"))
        assert browser.get("/visit").json() == {"visits": 2, "prices": 20}
        assert browser.get("/forget").json() == {"visits": 3, "prices": 0}
        assert browser.get("/clear").json() == {"visits": 1, "prices": 0}


def test_fastapi_keeps_its_carts(project, cluster):
    project.save(examples("docs/to-a-cluster.md", "python", "FastAPI"), node_ports(cluster))
    assert "`uvicorn shop:app`" in (ROOT / "docs/to-a-cluster.md").read_text()
    with project.serving("uvicorn shop:app --fd {fd}") as browser:
        assert browser.put("/carts/ada/tea?count=2").status_code == 200

        cluster.kill(cluster.primary_of("cart:ada"))
        assert browser.put("/carts/ada/milk?count=1").status_code == 200
        assert browser.get("/carts/ada").json() == {"tea": "2", "milk": "1"}

        assert call(cluster.primary_of("cart:ada").port, "SET", "cart:ada", "no hash") == b"OK"
        assert browser.get("/carts/ada").status_code == 503


# A task that runs when the primary is killed, and ends afterwards.
SLOW_TASK = """
@app.task
def slow():
    import pathlib, time
    print("the slow task runs", flush=True)
    while not pathlib.Path("killed").exists():
        time.sleep(0.05)
"""
CALLER = """
from tasks import add, slow
slow.delay()
add.delay(1, 2)
print("sent")
input()
add.delay(2, 3)
"""


def test_celery_needs_only_the_url(project):
    with LocalSentinels(sync=True, proxy=True) as servers:
        assert examples("docs/proxy.md", "text")[0].strip() == "redis://127.0.0.1:6379"
        port = urlsplit(servers.proxy_url).port
        project.save(examples("docs/proxy.md", "python", "Frameworks"), {6379: port})
        project.append("tasks.py", SLOW_TASK)
        project.start_worker("celery -A tasks worker", "--concurrency", "1", "--loglevel", "info")
        caller = project.start("caller", "-c", CALLER, stdin=subprocess.PIPE)
        project.wait_for("caller", "sent\n")
        project.wait_for("worker", "the slow task runs")

        servers.kill(servers.primary)
        project.append("killed", "")
        caller.communicate(b"\n", PATIENCE_S)
        assert caller.returncode == 0
        project.wait_for("worker", "s: 5\n")
    assert re.findall(r"succeeded in .*s: (\w+)", (project.folder / "worker.log").read_text()) == ["None", "3", "5"]


def test_only_resp2_needs_the_timeout_of_the_page_for_a_slow_failover():
    (option,) = re.findall(r"`(\?socket_timeout=\d+)`", PAGE)
    with LocalSentinels(proxy=True, sync=True, down_after_ms=8000, server="simulated") as servers:
        for count, query in enumerate(("", f"{option}&protocol=2"), 1):
            with Redis.from_url(servers.proxy_url + query) as patient:
                patient.ping()
                with servers.primary_paused():
                    assert patient.incr("count") == count
        with Redis.from_url(servers.proxy_url, protocol=2) as hasty:
            hasty.ping()
            with servers.primary_paused(), pytest.raises(TimeoutError):
                hasty.incr("count")
