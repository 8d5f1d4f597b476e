"""`trivet drill --run 'docker compose up'`, by the recipe of the guide."""

import json
import os
import shlex
import shutil
from pathlib import Path

import pytest
import redis

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.manual import examples, run_block
from trivet_deploy.servers.backends.compose import compose_command

pytestmark = pytest.mark.release

(SERVICES,) = examples("docs/drills.md", "yaml", "An application in containers")
(COMMANDS,) = examples("docs/drills.md", "sh", "An application in containers")
DOCKERFILE = """
FROM {image}
COPY . /app
HEALTHCHECK NONE
ENV {variable}=1
ENTRYPOINT ["python3", "/app/counting_service.py"]
"""
LISTENERS = """
import os, psutil
host, port = os.environ["REDIS_URL"].rpartition("@")[2].split(":")
found = [each.laddr for each in psutil.net_connections() if each.status == "LISTEN"]
print("listens at", sorted("bridge" if each.ip == host else each.ip for each in found if each.port == int(port)))
"""
REDIRECTED = """
import os, redis
try:
    redis.Redis.from_url(os.environ["REDIS_URL"]).get("a")
except redis.ResponseError as error:
    print("redirected to a listed node:", str(error).split()[-1] in os.environ["REDIS_CLUSTER_NODES"].split(","))
"""
LOGINS = """
import os, redis
from urllib.parse import urlsplit
url = urlsplit(os.environ["REDIS_URL"])
def admits(address, password):
    try:
        return redis.Redis.from_url(f"redis://{address}", password=password).ping()
    except redis.AuthenticationError:
        return False
addresses = f"{url.hostname}:{url.port}", os.environ["REDIS_SENTINELS"].split(",")[0]
print("admitted:", [admits(address, password) for password in (None, url.password) for address in addresses])
"""
QUICK = "--probe-rate 3 --learn 2 --outage 4 --report drills"


@pytest.fixture
def project(tmp_path):
    """Return a function that runs the recipe, and returns the drill's output and the application of each report."""
    require_docker()
    name, compose = f"drilled{os.getpid()}", shlex.join(compose_command())
    shutil.copytree(Path(redis.__file__).parent, tmp_path / "redis")
    # On Debian's Python, redis-py imports this for its asynchronous client, which the service does not use.
    (tmp_path / "async_timeout.py").write_text("timeout = None")
    shutil.copy(Path(__file__).with_name("counting_service.py"), tmp_path)

    def run(commands):
        return run_block(commands.replace("docker compose", compose), tmp_path, check=False, COMPOSE_PROJECT_NAME=name)

    def drill(options, variable="SOUND"):
        (tmp_path / "Dockerfile").write_text(DOCKERFILE.format(image=IMAGE, variable=variable))
        (tmp_path / "docker-compose.yml").write_text(SERVICES)
        build, command, clean = COMMANDS.splitlines()
        output = run(f"{build} >build.log 2>&1 || cat build.log\n{command} {QUICK} {options}")
        label = f"label=com.docker.compose.project={name}"
        assert not docker("ps", "--quiet", "--filter", label), output
        run(clean)
        assert not docker("ps", "--quiet", "--all", "--filter", label)
        return output, [json.loads(each.read_text()) for each in sorted(tmp_path.glob("drills/*.json"))]

    yield drill
    run("docker compose down --timeout 0 --volumes --rmi local")


def results(reports):
    return [each["application"]["result"] for each in reports]


def test_a_sound_service_passes_on_dockers_network(project):
    # Unlike a named scenario, the standard drill allows errors during the outage.
    output, reports = project("--skip endpoint-resets --skip endpoint-silent --skip endpoint-read-only")
    assert output.endswith("\npassed\n"), output
    assert set(results(reports)) == {"passed"}
    # The drill has seen the traffic, and a refused connection was refused in the container too.
    assert all(each["recording"]["application"]["traffic"]["expected"] for each in reports)
    assert reports[0]["application"]["urls"][0]["during"]["errors"]


def test_a_container_follows_the_failover_to_another_node(project):
    output, reports = project("kill-primary --no-cluster --allow-errors 1000", "USE_SENTINELS")
    assert results(reports) == ["passed"], output


def test_the_servers_listen_on_no_other_interface(tmp_path):
    require_docker()
    (tmp_path / "look.py").write_text(LISTENERS)
    output = run_block("trivet drill --docker-bridge --run 'python look.py'", tmp_path, check=False)
    assert "listens at ['127.0.0.1', 'bridge']" in output


@pytest.mark.parametrize(("options", "is_open"), [("", False), ("--set protected-mode=no", True)])
def test_the_servers_on_the_bridge_demand_a_password(tmp_path, options, is_open):
    require_docker()
    (tmp_path / "look.py").write_text(LOGINS)
    command = f"trivet drill --docker-bridge --no-cluster {options} --setup 'python look.py; false' --run true"
    assert f"admitted: {[is_open, is_open, True, True]}" in run_block(command, tmp_path, check=False)


def test_a_redirection_leads_to_the_bridge(tmp_path):
    require_docker()
    (tmp_path / "look.py").write_text(REDIRECTED)
    # The drill prints the output of a setup that fails.
    command = "trivet drill --docker-bridge --cluster --setup 'python look.py; false' --run true"
    output = run_block(command, tmp_path, check=False)
    assert "redirected to a listed node: True" in output


def test_only_a_container_with_the_drills_address_is_killed(tmp_path):
    require_docker()
    name = f"drilled{os.getpid()}"
    sleeper = f"--detach --rm --entrypoint python3 {IMAGE} -c 'import time; time.sleep(600)'"
    run = f"docker run --name {name}-own -e REDIS_URL {sleeper}; docker run --name {name}-other {sleeper}"
    try:
        run_block(f"trivet drill --no-cluster --replicas 0 --run {shlex.quote(run)}", tmp_path, check=False)
        assert docker("ps", "--format", "{{.Names}}", "--filter", f"name={name}-") == f"{name}-other"
    finally:
        run_block(f"docker rm --force {name}-own {name}-other", tmp_path, check=False)
