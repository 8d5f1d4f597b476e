"""docs/to-a-cluster.md: its example goes from lint to a drill, and its libraries outlast a killed primary."""

import re
import shutil
import subprocess
import sys

import pytest

from tests.support.manual import ROOT, Shell, environment_with, examples, with_ports
from tests.support.processes import call, wait_until
from tests.support.tools import install_apart
from trivet_deploy import LocalCluster

pytestmark = pytest.mark.long

(ON_A_CLUSTER,) = examples("docs/to-a-cluster.md", "sh", "2. Change the import, and add hash tags")
(DIFF,) = examples("docs/to-a-cluster.md", "diff")
NEW_IMPORT, TIMEOUT, HASH_TAGS = re.findall(r"(?m)^-(.*)\n\+(.*)", DIFF)


@pytest.fixture
def shell(tmp_path):
    shutil.copytree(ROOT / "examples/likes", tmp_path, dirs_exist_ok=True)
    return Shell(tmp_path)


def change(shell, *changes):
    path = shell.folder / "likes.py"
    for old, new in changes:
        assert path.read_text().count(old) == 1
        path.write_text(path.read_text().replace(old, new))


def test_lint_has_the_findings_of_the_page(shell):
    (command,) = examples("docs/to-a-cluster.md", "sh", "1. Find what a cluster would refuse")
    (findings,) = examples("docs/to-a-cluster.md", "text")
    output = shell.run(f"{command.strip()} || echo status $?")
    assert "2 passed" in output
    assert findings in output
    assert "cross-slot-command: MGET" in output
    assert output.endswith("status 1\n")


def test_the_changed_example_passes_on_a_cluster(shell):
    change(shell, NEW_IMPORT, TIMEOUT, HASH_TAGS)
    assert shell.run(ON_A_CLUSTER).count("2 passed") == 2


@pytest.mark.release
@pytest.mark.parametrize("command", examples("docs/to-a-cluster.md", "sh", "3. Drill it"), ids=["kill", "standard"])
def test_the_changed_example_passes_the_drill(shell, command):
    change(shell, NEW_IMPORT, TIMEOUT, HASH_TAGS)
    assert "passed" in shell.run(command)


@pytest.fixture
def cluster():
    """Synchronous replication makes the counts exact. Only a kill causes a failover, even on a busy machine."""
    servers = LocalCluster(sync=True, down_after_ms=10_000)
    servers.uses_links = False
    with servers:
        yield servers


def environment_of_libraries(folder, cluster):
    (settings,) = examples("docs/to-a-cluster.md", "python", "Libraries")
    ports = {7000 + number: node.port for number, node in enumerate(cluster.nodes)}
    (folder / "settings.py").write_text(with_ports(settings, ports))
    libraries = install_apart("django-redis>=7", "flask-session>=0.8", "pottery>=3", "dogpile.cache>=1.5")
    return environment_with(PYTHONPATH=f"{folder}:{libraries}", DJANGO_SETTINGS_MODULE="settings")


@pytest.mark.release
def test_libraries_run_through_the_kill_of_a_primary(tmp_path, cluster):
    url = f"{cluster.url}?retry_timeout_s=120"
    command = [sys.executable, "-u", "-P", ROOT / "tests/support/cluster_libraries.py", url]
    pipes = dict.fromkeys(("stdin", "stdout"), subprocess.PIPE)
    with subprocess.Popen(command, env=environment_of_libraries(tmp_path, cluster), text=True, **pipes) as program:
        try:
            assert program.stdout.readline() == "running\n"
            (replica,) = cluster.replicas_of("a")
            cluster.kill(cluster.primary_of("a"))
            wait_until(lambda: call(replica.port, "ROLE")[0] == b"master", 120, "the replica is promoted")
            assert program.communicate("\n", 120)[0] == "6 libraries\n"
        finally:
            program.kill()


def test_django_redis_ignores_a_shard_that_stays_down(tmp_path):
    with LocalCluster(replicas=0, sentinels=0, down_after_ms=60_000) as cluster:
        shell = Shell(tmp_path, **environment_of_libraries(tmp_path, cluster))
        use = "python -c 'from django.core.cache import cache; cache.add(1, 2); print(cache.get(1, \"miss\"))'"
        settings = tmp_path / "settings.py"
        assert shell.run(use) == "2\n"
        cluster.kill(cluster.primary_of(":1:1"))
        settings.write_text(settings.read_text().replace("retry_timeout_s=30", "retry_timeout_s=1"))
        assert shell.run(use) == "miss\n"
        settings.write_text(settings.read_text().replace('"IGNORE_EXCEPTIONS": True', '"IGNORE_EXCEPTIONS": False'))
        assert "ClusterUnavailable" in shell.run(use, check=False)


def test_a_prefix_puts_the_keys_into_one_slot(trivet_cluster):
    (example,) = examples("docs/to-a-cluster.md", "python", "Put a prefix before all keys")
    subprocess.run([sys.executable, "-c", with_ports(example, {7000: trivet_cluster.nodes[0].port})], check=True)
    assert call(trivet_cluster.primary_of("jobs").port, "KEYS", "*") == [b"{jobs}:done"]
