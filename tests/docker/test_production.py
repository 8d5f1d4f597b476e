"""docs/production.md in both forms, with Docker and with systemd. Hosts fail while an application writes."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import time
import uuid
from pathlib import Path

import pytest
import trustme

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.hosts import NAME_CERTIFICATES, PASSWORD, DockerHost, SystemdHost, build_systemd_image
from tests.support.manual import ROOT, examples
from tests.support.processes import wait_until
from tests.support.promtool import find_promtool

pytestmark = [pytest.mark.release, pytest.mark.timeout(900)]

CHECK, BACK_UP = examples("docs/production.md", "sh", "Check the system", "Back up")
RESTORE, GATHER, LIST_HISTORY, UNDO = examples("docs/backup.md", "sh", "On three hosts")
APPLICATION = Path(__file__).with_name("production_application.py").read_text()
LIMIT_S = 180


def note(text):
    sys.stdout.write(f"{time.strftime('%X')} {text}\n")


class System:
    def __init__(self, form, hosts, application, authority):
        self.form, self.hosts, self._application = form, hosts, application
        self.port = 7001 if form == "cluster" else 6379
        # None while the hosts have no certificates.
        self.authority = authority
        self.next_authority = trustme.CA()

    def move_application_to_tls(self):
        self.call("connect", "".join(each.cert_pem.bytes().decode() for each in (self.authority, self.next_authority)))

    def call(self, *request):
        """Call a method of the application. Raises ConnectionError, which wait_until() takes for "not yet"."""
        self._application.stdin.write(json.dumps(request) + "\n")
        self._application.stdin.flush()
        answer = json.loads(self._application.stdout.readline())
        if "error" in answer:
            raise ConnectionError(answer["error"])
        return answer["result"]

    def primaries_on(self, host):
        ports = (7001, 7002) if self.form == "cluster" else (7001,)
        return sum(self.call("ask", host.name, port, "ROLE")[0] == "master" for port in ports)

    def busiest_host(self):
        """Return the host with most primaries."""
        counts = wait_until(lambda: [(host, self.primaries_on(host)) for host in self.hosts], LIMIT_S, "the roles")
        return max(counts, key=lambda pair: pair[1])[0]

    def wait_until_checked(self, host):
        def is_ok():
            output = host.run(f"{CHECK.strip()}; echo passed", check=False)
            note(output)
            return "passed" in output.splitlines()

        wait_until(is_ok, LIMIT_S, "the check passes")

    def expect_service(self, without=None):
        """Wait until all shards acknowledge new writes through each working host, and check all earlier writes."""
        names = [host.name for host in self.hosts if host is not without]
        before = self.call("counts", *names)

        def has_advanced():
            return all(now > then + 3 for then, now in zip(before, self.call("counts", *names), strict=True))

        wait_until(has_advanced, LIMIT_S, "new writes")
        assert self.damage(names[0]) == [0, 0]
        note(f"served without {without and without.name}, after {sum(before)} writes")

    def damage(self, name):
        return wait_until(lambda: self.call("damage", name), LIMIT_S, "the data")

    def expect_metric(self, host, pattern):
        wait_until(lambda: re.search(pattern, self.call("metrics", host.name)), LIMIT_S, pattern)


@pytest.fixture
def system(form, kind, has_tls, tmp_path):
    require_docker()
    if kind is SystemdHost:
        build_systemd_image()
    elif os.geteuid() != 0:
        pytest.skip("the guide's commands need root")
    network = f"trivet-{uuid.uuid4().hex[:8]}"
    hosts = [kind(network, letter, tmp_path) for letter in "abc"]
    authority = trustme.CA() if has_tls else None
    with contextlib.ExitStack() as stack:
        docker("network", "create", "--internal", network)
        stack.callback(docker, "network", "rm", network)
        # The first host is the one that the others look for, so it starts last.
        for host in reversed(hosts):
            stack.callback(host.remove)
            stack.callback(lambda host=host: (tmp_path / f"{host.name}.log").write_text(host.logs()))
            host.set_up(form, authority)
        command = ["docker", "run", "-i", "--name", network, "--network", network, "--no-healthcheck"]
        command += ["--entrypoint", "python3", IMAGE, "-c", APPLICATION, form, PASSWORD, *(each.name for each in hosts)]
        process = stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )
        stack.callback(docker, "rm", "--force", "--volumes", network)
        yield System(form, hosts, process, authority)


def switch_to_tls(system):
    def take(step):
        for host in system.hosts:
            host.take_tls_step(system.form, step)
            system.wait_until_checked(host)
            system.expect_service()

    system.authority = trustme.CA()
    for host in system.hosts:
        host.copy_certificates(system.authority)
    take("accept")
    for host in system.hosts:
        host.run(NAME_CERTIFICATES)
    take("use")
    assert system.call("answers_without_tls", system.hosts[0].name, system.port)
    system.move_application_to_tls()
    take("require")


def change_the_authority(system):
    """Afterwards, a process that has missed the renewal can connect to no other."""
    old, new = system.authority, system.next_authority

    def reloads(host):
        return host.logs().count("TLS materials reloaded")

    for authorities in ((old, new), (new, old), (new,)):
        # Each host has three servers.
        expected = {host: reloads(host) + 3 for host in system.hosts}
        for host in system.hosts:
            host.copy_certificates(*authorities)
        for host, count in expected.items():
            wait_until(lambda host=host, count=count: reloads(host) >= count, LIMIT_S, "the renewal")
    system.authority = new
    # On a busy machine, a replica can stall so long while it reloads that it leaves its in-sync set for a moment.
    system.wait_until_checked(system.hosts[0])


def replace_first_host(system):
    first, second, _ = system.hosts
    first.set_link(is_up=False)
    first.remove()
    system.expect_service(without=first)
    system.expect_metric(second, r'trivet_problems\{.*"server-down".*\} [1-9]')
    first.set_up(system.form, system.authority)
    system.wait_until_checked(first)


def switch_a_host_off_and_on(system):
    host = system.busiest_host()
    host.switch_off()
    system.expect_service(without=host)
    host.switch_on()
    system.wait_until_checked(host)


def assert_only_tls_and_metrics(system):
    first = system.hosts[0]
    assert not any(system.call("answers_without_tls", first.name, port) for port in (system.port, 7001, 26379))
    for host in system.hosts:
        system.expect_metric(host, rf"trivet_{'node' if system.form == 'cluster' else 'proxy'}_up\{{.*\}} 1")


def restart_a_node(system):
    host = system.busiest_host()
    host.run(host.RESTART)
    system.wait_until_checked(host)
    system.expect_service()


def flush_and_restore(system):
    host = min(system.hosts, key=system.primaries_on)
    host.run("mkdir /var/backups/trivet/daily-old; touch -d '8 days ago' /var/backups/trivet/daily-old\n" + BACK_UP)
    [backup] = host.run("ls /var/backups/trivet | grep daily").split()
    system.call("flush", host.name)
    assert system.damage(host.name)[0] > 0
    host.run(f"BACKUP=/var/backups/trivet/{backup} PORT={system.port}\n{RESTORE}")
    assert system.damage(host.name) == [0, 0]


def flush_and_undo(system):
    first, *others = system.hosts
    system.call("flush", first.name)
    assert system.damage(first.name)[0] > 0
    for host in system.hosts:
        host.run(GATHER)
    for host in others:
        host.send("/var/backups/trivet/undo", first)
    note(history := first.run(LIST_HISTORY))
    [entry] = set(re.findall(r"flush-\d+-\w+", history))
    note(first.run(f"MOMENT={entry} PORT={system.port}\n{UNDO}"))
    assert system.damage(first.name) == [0, 0]


@pytest.mark.parametrize(("form", "kind", "has_tls"), [("cluster", DockerHost, True)])
def test_a_cluster_with_tls_loses_no_write_with_a_host_and_undoes_a_flush(system):
    first = system.hosts[0]
    system.wait_until_checked(first)
    system.move_application_to_tls()
    system.call("start")
    system.expect_service()
    change_the_authority(system)
    replace_first_host(system)
    restart_a_node(system)
    assert_only_tls_and_metrics(system)
    system.call("stop")
    wait_until(lambda: all(map(system.primaries_on, system.hosts)), LIMIT_S, "a primary on each host")
    flush_and_undo(system)
    flush_and_restore(system)


@pytest.mark.parametrize(("form", "kind", "has_tls"), [("proxies", SystemdHost, False)])
def test_proxies_under_systemd_lose_no_write_in_a_reboot_and_a_switch_to_tls(system):
    system.wait_until_checked(system.hosts[0])
    system.call("start")
    system.expect_service()
    switch_a_host_off_and_on(system)
    switch_to_tls(system)
    restart_a_node(system)
    assert_only_tls_and_metrics(system)


def test_prometheus_accepts_the_configuration(tmp_path):
    promtool = find_promtool() or pytest.skip("promtool is missing")
    [configuration] = examples("docs/production.md", "yaml")
    (tmp_path / "prometheus.yml").write_text(configuration)
    shutil.copy(ROOT / "deploy/prometheus/alerts.yml", tmp_path)
    subprocess.run([promtool, "check", "config", "prometheus.yml"], cwd=tmp_path, check=True, timeout=120)
