"""docs/kubernetes.md on three machines with real kubelets: both forms of deploy/kubernetes-sync, and their base.

All tests share the machines, and the tests of a class share one installation.
"""

import json
import os
import shlex
import sys
import time
from collections import Counter
from contextlib import contextmanager

import pytest

from tests.support.kubernetes import running_kubernetes
from tests.support.kubernetes_machines import ZONES
from tests.support.manual import examples
from tests.support.undo import entry_names
from trivet_deploy.model.cluster_nodes import parse_nodes
from trivet_wire.addresses import Address
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.release

PASSWORD = "two 'words"
TIMEOUT_S = 180
INSTALL, CHECK = examples("docs/kubernetes.md", "sh", "Install")
BACK_UP, START_TOOLS, RESTORE, LIST_HISTORY, UNDO, DELETE_TOOLS = examples("docs/backup.md", "sh", "In Kubernetes")
DRAIN, UNCORDON = examples("docs/kubernetes.md", "sh", "Maintain a host")
RELEASE_PODS, DELETE_VOLUMES, REMOVE_TAINT = examples("docs/kubernetes.md", "sh", "Replace a host")
INSTALL_BASE, CHECK_BASE = examples("docs/kubernetes.md", "sh", "A cluster without sentinels")
[DELETE_VOLUME] = examples("docs/kubernetes.md", "sh", "Automatic repairs")
ON_EACH_HOST = {"cluster": {"node": 2, "sentinel": 1}, "proxy": {"node": 1, "sentinel": 1, "proxy": 1}}
# Appends to a list in each shard. It answers a line of input when each list has taken 20 further appends. At the end
# of its input, it compares the lists with what was acknowledged.
WRITER = """
import itertools, json, os, select, sys, time, uuid
from trivet_client import ClientError
from trivet_client.sync import Client, ClusterClient

options = {"password": os.environ["TRIVET_PASSWORD"], "retry_timeout_s": 60}
acknowledged = {f"{uuid.uuid4()}:{{{tag}}}": set() for tag in "abc"}
numbers, errors, waits_s = itertools.count(), [], []

def append_to_all():
    started = time.monotonic()
    for key in acknowledged:
        for number in numbers:
            try:
                client.rpush(key, number)
            except ClientError as error:
                errors.append(repr(error))
                assert time.monotonic() - started < 120, error
                time.sleep(0.1)
            else:
                acknowledged[key].add(number)
                break
    waits_s.append(time.monotonic() - started)

is_cluster = sys.argv[1] == "cluster"
with ClusterClient([("trivet", 6379)], **options) if is_cluster else Client("trivet", 6379, **options) as client:
    while True:
        append_to_all()
        if select.select([0], [], [], 0.05)[0]:
            if not os.read(0, 1):
                break
            for _ in range(20):
                append_to_all()
            print("served", flush=True)
    stored = [int(each) for key in acknowledged for each in client.lrange(key, 0, -1)]
    expected = set().union(*acknowledged.values())
    result = {"lost": sorted(expected - set(stored)), "repeated": len(stored) - len(set(stored))}
    print(json.dumps(result | {"acknowledged": len(expected), "longest_wait_s": max(waits_s), "errors": errors[:5]}))
"""


def eventually(check, *arguments):
    """Repeat a function until its assertions hold."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return check(*arguments)
        except AssertionError:
            if time.monotonic() > deadline:
                raise
        time.sleep(1)


def is_ready(resource):
    return any((each["type"], each["status"]) == ("Ready", "True") for each in resource["status"].get("conditions", ()))


def other_than(host):
    return next(each for each in ZONES if each != host)


class Installation:
    def __init__(self, kubernetes, form):
        self.kubernetes = kubernetes
        self.form = form

    def follow(self, commands, **variables):
        done = self.kubernetes.follow(commands, FORM=self.form, PASSWORD=PASSWORD, **variables)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def pods(self, components="node,sentinel,proxy"):
        found = self.kubernetes.items("pods", f"--selector=app.kubernetes.io/component in ({components})")
        return {pod["metadata"]["name"]: pod for pod in found}

    def pods_on(self, host, components="node,sentinel,proxy"):
        """The host None has the pods that wait for one."""
        return {name: pod for name, pod in self.pods(components).items() if pod["spec"].get("nodeName") == host}

    def host_of(self, pod):
        return self.pods()[pod]["spec"]["nodeName"]

    def volumes_of(self, pods):
        claims = {claim["metadata"]["name"]: claim for claim in self.kubernetes.items("pvc")}
        return {claims[f"data-{pod}"]["spec"]["volumeName"] for pod in pods}

    def run_on(self, host, *command):
        [client] = self.pods_on(host, "client")
        return self.kubernetes.kubectl("exec", client, "--", *command)

    def shards(self):
        """Return the hosts of each shard's nodes, that of the primary first."""
        shards = {}
        for name, pod in self.pods("node").items():
            info = info_fields(self.kubernetes.kubectl("exec", name, "--", "redis-cli", "info", "replication").encode())
            hosts = shards.setdefault(info.get("master_host", name).partition(".")[0], [])
            assert info["role"] == "slave" or info["sync_state"] == "active"
            hosts.insert(0 if info["role"] == "master" else len(hosts), pod["spec"]["nodeName"])
        return list(shards.values())

    def host_with_most_primaries(self):
        return Counter(hosts[0] for hosts in eventually(self.shards)).most_common(1)[0][0]

    def assert_whole(self):
        pods = self.pods()
        assert [name for name, pod in pods.items() if not is_ready(pod) or "deletionTimestamp" in pod["metadata"]] == []
        places = Counter((pod["spec"]["nodeName"], pod["spec"]["containers"][0]["name"]) for pod in pods.values())
        assert places == {(host, kind): count for host in ZONES for kind, count in ON_EACH_HOST[self.form].items()}
        verdict = self.follow(CHECK)
        assert verdict.startswith(f"no problems (nodes: {3 * places['host-a', 'node']}, sentinels: 3)\n")
        assert [len(set(hosts)) for hosts in self.shards()] == ([2, 2, 2] if self.form == "cluster" else [3])

    def assert_waiting(self, names):
        waiting = self.pods_on(None)
        assert set(waiting) == set(names)
        for pod in waiting.values():
            assert [each.get("reason") for each in pod["status"].get("conditions", ())] == ["Unschedulable"]

    def assert_metrics(self, hosts):
        """Exactly the servers of these hosts must be up."""
        fetch = "import sys, urllib.request as web; print(web.urlopen(sys.argv[1], timeout=15).read().decode())"
        lines = self.run_on(hosts[0], "python", "-c", fetch, "http://trivet-metrics:9121/metrics").splitlines()
        for kind, count in ON_EACH_HOST[self.form].items():
            found = [line for line in lines if line.startswith(f"trivet_{kind}_up{{")]
            assert sum(line.endswith(" 1.0") for line in found) == count * len(hosts), found

    @contextmanager
    def writing(self, *hosts):
        """Write from these hosts until all is whole after the block. Yields a wait for the first host's writes."""
        clients = [name for host in hosts for name in self.pods_on(host, "client")]
        command = ("python", "-c", WRITER, self.form)
        writers = [self.kubernetes.start("exec", "--stdin", client, "--", *command) for client in clients]

        def wait_for_writes(writer=writers[0]):
            os.write(writer.stdin.fileno(), b"\n")
            assert writer.stdout.readline() == "served\n", writer.stderr.read()

        try:
            for writer in writers:
                wait_for_writes(writer)
            yield wait_for_writes
            eventually(self.assert_whole)
            for writer in writers:
                wait_for_writes(writer)
                output, errors = writer.communicate(timeout=TIMEOUT_S)
                assert writer.returncode == 0, errors
                sys.stdout.write(output)
                result = json.loads(output)
                assert (result["lost"], result["repeated"]) == ([], 0)
        finally:
            for writer in writers:
                with writer:
                    writer.kill()


@pytest.fixture(scope="module")
def kubernetes(tmp_path_factory):
    with running_kubernetes(tmp_path_factory.mktemp("kubernetes")) as running:
        yield running


def start_clients(installation):
    """Start a pod for clients on each host."""
    labels = {"app.kubernetes.io/component": "client"}
    container = {
        "name": "client",
        "image": "trivet:latest",
        "imagePullPolicy": "Never",
        "command": ["sleep", "infinity"],
    }
    container["env"] = [{"name": "TRIVET_PASSWORD", "value": PASSWORD}]
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [container], "terminationGracePeriodSeconds": 1}}
    spec = {"selector": {"matchLabels": labels}, "template": pod}
    clients = {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "client"}, "spec": spec}
    installation.follow('echo "$CLIENTS" | kubectl apply --filename=-', CLIENTS=json.dumps(clients))


@contextmanager
def installed(kubernetes, form, commands):
    installation = Installation(kubernetes, form)
    namespace = f"with-{form}"
    kubernetes.kubectl("create", "namespace", namespace)
    kubernetes.kubectl("config", "set-context", "--current", f"--namespace={namespace}")
    try:
        start_clients(installation)
        installation.follow(commands)
        kubernetes.wait_for_rollout("daemonset/client")
        yield installation
    finally:
        kubernetes.print_state()
        kubernetes.kubectl("delete", "namespace", namespace, "--wait=false")


@pytest.fixture(scope="class")
def trivet(kubernetes, request):
    with installed(kubernetes, request.cls.FORM, INSTALL) as installation:
        eventually(installation.assert_whole)
        yield installation


def assert_password_history_and_metrics(trivet):
    for address in ("trivet:6379", "trivet-nodes:6379", "trivet-sentinels:26379"):
        command = ("env", "-u", "TRIVET_PASSWORD", "redis-cli", "-u", f"redis://{address}", "ping")
        assert trivet.run_on("host-a", *command).startswith("NOAUTH")
    assert "aof_history_enabled:1" in trivet.run_on("host-a", "redis-cli", "-h", "trivet-nodes", "info", "persistence")
    eventually(trivet.assert_metrics, list(ZONES))


class TestProxy:
    FORM = "proxy"

    def test_it_has_a_password_a_history_and_metrics(self, trivet):
        assert_password_history_and_metrics(trivet)

    def test_a_backup_is_restored_and_its_flush_is_undone(self, trivet, tmp_path):
        def send(*command):
            return trivet.run_on("host-a", "redis-cli", "-c", "-h", "trivet", *command).strip()

        def last_flush():
            output = trivet.follow(LIST_HISTORY)
            assert "FLUSHALL" in output and "Cannot be undone" not in output, output
            # The restore has also flushed the functions.
            return entry_names(output.rpartition("FLUSHALL")[0])[-1]

        enter = f"cd {shlex.quote(str(tmp_path))}\n"
        assert send("set", "earlier", "1") == "OK"
        trivet.follow(enter + BACK_UP)
        assert [send("set", key, "2") for key in ("earlier", "later")] == ["OK", "OK"]
        trivet.follow(START_TOOLS)
        try:
            trivet.follow(enter + RESTORE)
            assert [send("get", key) for key in ("earlier", "later")] == ["1", ""]
            advice = trivet.follow(UNDO, ENTRY=eventually(last_flush)).splitlines()[-1]
            trivet.follow(f"kubectl exec trivet-tools -- {advice}")
            assert [send("get", key) for key in ("earlier", "later", "old:earlier")] == ["1", "2", "2"]
        finally:
            trivet.follow(DELETE_TOOLS)

    def test_one_host_can_be_drained_but_no_second(self, trivet):
        host = trivet.host_with_most_primaries()
        evicted, other = trivet.pods_on(host), other_than(host)
        with trivet.writing(other) as wait_for_writes:
            trivet.follow(DRAIN, HOST=host)
            eventually(trivet.assert_waiting, evicted)
            for name, pod in trivet.pods_on(other).items():
                eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})
                path = f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{name}/eviction"
                done = trivet.kubernetes.follow(f"echo '{eviction}' | kubectl create --raw {path} --filename=-")
                assert "disruption budget" in done.stderr
            assert trivet.kubernetes.follow(DRAIN, HOST=other).returncode != 0
            assert not any("deletionTimestamp" in pod["metadata"] for pod in trivet.pods_on(other).values())
            wait_for_writes()
            trivet.follow(UNCORDON, HOST=host)

    def test_a_host_is_replaced_by_one_with_empty_disks(self, trivet):
        """New sentinels ask trivet-0 first, and without a cluster it starts as a primary. Its loss is the hardest."""
        host = trivet.host_of("trivet-0")
        lost, with_volumes = trivet.pods_on(host), trivet.pods_on(host, "node,sentinel")
        old_volumes = trivet.volumes_of(with_volumes)
        with trivet.writing(other_than(host)) as wait_for_writes:
            with trivet.kubernetes.without(host):
                wait_for_writes()
                trivet.follow(RELEASE_PODS, HOST=host)
                # Pods without a host have no names in DNS.
                eventually(trivet.assert_waiting, lost)
                eventually(trivet.assert_metrics, [each for each in ZONES if each != host])
                trivet.follow(DELETE_VOLUMES, PODS=" ".join(with_volumes))
                wait_for_writes()
            trivet.follow(REMOVE_TAINT, HOST=host)
        assert trivet.volumes_of(with_volumes).isdisjoint(old_volumes)


class TestCluster:
    FORM = "cluster"

    def test_it_has_a_password_a_history_and_metrics(self, trivet):
        assert_password_history_and_metrics(trivet)


def test_the_base_keeps_copies_apart_and_a_primary_that_loses_its_volume_returns(kubernetes):
    def redis_cli(host, *arguments):
        return trivet.run_on("host-a", "redis-cli", "-c", "-h", host, *arguments).strip()

    def members(host):
        return parse_nodes(redis_cli(host, "cluster", "nodes").encode(), Address(host, 6379))

    def pod_of(node):
        return node.address.host.partition(".")[0]

    def assert_healthy(options=""):
        assert trivet.follow(f"{CHECK_BASE.strip()} {options}").startswith("no problems (nodes: 6, sentinels: 0)\n")

    def assert_copied():
        assert redis_cli(replica.address.host, "dbsize") == "1"

    def assert_replaced():
        ids = {node.id for node in members(replica.address.host)}
        assert len(ids) == 6 and victim.id not in ids

    with installed(kubernetes, "base", INSTALL_BASE) as trivet:
        eventually(assert_healthy)
        nodes, pods = members("trivet"), trivet.pods()
        hosts = {node.id: pods[pod_of(node)]["spec"]["nodeName"] for node in nodes}
        assert [hosts[node.id] != hosts[node.primary_id] for node in nodes if node.is_replica] == [True] * 3
        assert sorted(hosts[node.id] for node in nodes if node.slots) == list(ZONES)
        victim = next(node for node in nodes if 0 in node.owned_slots())
        replica = next(node for node in nodes if node.primary_id == victim.id)
        info = redis_cli(victim.address.host, "info", "server").split()
        assert {f"host_id:{hosts[victim.id]}", f"availability_zone:{ZONES[hosts[victim.id]]}"} <= set(info)

        # This key is in slot 0.
        assert redis_cli(victim.address.host, "set", "{06S}", "kept") == "OK"
        eventually(assert_copied)
        # It must not hand over, as it would if it had time to stop.
        assert redis_cli(victim.address.host, "config", "set", "shutdown-on-sigterm", "now") == "OK"
        trivet.follow(DELETE_VOLUME.replace("trivet-2", pod_of(victim)))
        eventually(assert_replaced)
        eventually(assert_healthy, "--ignore=voters-on-one-host --ignore=one-host")
        assert redis_cli("trivet", "get", "{06S}") == "kept"
