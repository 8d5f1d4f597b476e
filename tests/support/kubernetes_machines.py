"""Runs Kubernetes with three machines, as the first process of new namespaces. kubernetes.py starts it.

    python kubernetes_machines.py FOLDER

All programs are the real ones. Each machine is a containerd and a kubelet with mounts of their own. They share one
network namespace, which has no link to the outside. The volumes are folders that every machine can mount.
It prints one line when the programs have started. Then it reads lines such as `switch-off host-a`, and confirms each.
It removes everything when its standard input ends.
"""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

# The name of each machine, and its zone.
ZONES = {"host-a": "zone-1", "host-b": "zone-2", "host-c": "zone-3"}
IMAGES = "images.tar"
# The tag of the image under test in that archive.
SAVED_IMAGE = "trivet-test:saved"
SANDBOX_IMAGE = "trivet-test-sandbox:1"
CNI_PLUGINS = "/usr/lib/cni"
KUBECONFIG = "kubeconfig"
# Of the API server and of DNS. The machines have the following addresses.
_ADDRESS = "10.77.0.1"
_VOLUMES = 24
_TOKEN = "only-in-this-namespace"
_TIMEOUT_S = 180
# The kubelet wants these values for the whole system. It gets files in their place, and must not write them.
_KERNEL_SETTINGS = {"vm/overcommit_memory": 1, "vm/panic_on_oom": 0, "kernel/panic": 10, "kernel/panic_on_oops": 1}


def run(*command: str | Path, given: str | None = None) -> None:
    subprocess.run(command, input=given, text=True, check=True, stdout=sys.stderr, timeout=_TIMEOUT_S)


def start(name: str, *command: str | Path) -> subprocess.Popen[bytes]:
    with open(f"{name}.log", "wb") as log:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def write(path: str | Path, document: object) -> Path:
    Path(path).write_text(json.dumps(document))
    return Path(path).resolve()


def isolate() -> None:
    """Hide the folders and settings that the programs would change, and make the network."""
    run("mount", "--make-rprivate", "/")
    for folder in ("/run", "/usr/libexec", "/var/log"):
        run("mount", "-t", "tmpfs", "tmpfs", folder)
    for name, value in _KERNEL_SETTINGS.items():
        run("mount", "--bind", write(f"/run/{name.replace('/', '-')}", value), f"/proc/sys/{name}")
    # The first line is for the loopback interface, the last gives pods a route to the addresses of services.
    links = [
        "link set lo up",
        "link add machines type veth peer name nowhere",
        *(f"address add 10.77.0.{number}/24 dev machines" for number in range(1, len(ZONES) + 2)),
        "link set machines up",
        "link set nowhere up",
        "route add default via 10.77.0.254",
    ]
    run("ip", "-batch", "-", given="\n".join(links))
    # This setting belongs to the network namespace.
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")


def start_api_server() -> None:
    run("openssl", "genrsa", "-out", "accounts.key", "2048")
    Path("tokens").write_text(f"{_TOKEN},admin,1,system:masters\n")
    server = {"server": f"https://{_ADDRESS}:6443", "insecure-skip-tls-verify": True}
    write(
        KUBECONFIG,
        {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": _TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        },
    )
    start("etcd", "etcd", "--data-dir=/run/etcd")
    start(
        "api-server",
        *("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir=certificates"),
        *("--token-auth-file=tokens", "--authorization-mode=RBAC", f"--advertise-address={_ADDRESS}"),
        *("--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"),
        *("--service-account-issuer=https://test", "--service-cluster-ip-range=10.79.0.0/24"),
        *("--kubelet-preferred-address-types=InternalIP", "--feature-gates=PodTopologyLabelsAdmission=true"),
    )


def wait_for_api_server() -> None:
    deadline = time.monotonic() + _TIMEOUT_S
    while subprocess.run(["kubectl", "get", "--raw=/readyz"], capture_output=True, check=False).returncode:
        if time.monotonic() > deadline:
            sys.exit("the API server is not ready")
        time.sleep(1)


def start_controllers() -> None:
    access = f"--kubeconfig={KUBECONFIG}"
    start(
        "controllers",
        *("kube-controller-manager", access, "--leader-elect=false"),
        *("--service-account-private-key-file=accounts.key", "--root-ca-file=certificates/apiserver.crt"),
    )
    start("scheduler", "kube-scheduler", access, "--leader-elect=false")
    # With these zeros, it changes no setting of the whole system.
    unchanged = ("conntrack-max-per-core", "conntrack-tcp-timeout-established", "conntrack-tcp-timeout-close-wait")
    options = [f"--{name}=0" for name in (*unchanged, "oom-score-adj")]
    start("proxy", "kube-proxy", access, f"--hostname-override={next(iter(ZONES))}", *options)
    Path("Corefile").write_text(f". {{\n kubernetes cluster.local {{\n kubeconfig {KUBECONFIG} test\n }}\n}}\n")
    start("dns", "coredns", "-conf", "Corefile")


def create_volumes() -> None:
    volumes = []
    for number in range(_VOLUMES):
        folder = Path(f"volumes/{number}").resolve()
        folder.mkdir(parents=True)
        folder.chmod(0o777)
        spec = {"capacity": {"storage": "8Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": str(folder)}}
        volumes.append(
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"v{number}"}, "spec": spec}
        )
    run("kubectl", "create", "--filename=-", given=json.dumps({"apiVersion": "v1", "kind": "List", "items": volumes}))


def start_machine(name: str, number: int) -> subprocess.Popen[bytes]:
    """Start containerd, load the images, and become the kubelet."""
    # In memory, images load much faster, and nothing is left.
    folder = Path("/run", name)
    for part in ("lib", "log", "run", "cni"):
        (folder / part).mkdir(parents=True)
    addresses = {"type": "host-local", "subnet": f"10.78.{number}.0/24", "routes": [{"dst": "0.0.0.0/0"}]}
    plugins = [{"type": "ptp", "ipam": addresses}]
    write(folder / "cni/pods.conflist", {"cniVersion": "0.4.0", "name": "pods", "plugins": plugins})
    unused = [f"io.containerd.snapshotter.v1.{each}" for each in ("aufs", "btrfs", "devmapper", "zfs")]
    (folder / "containerd.toml").write_text(
        f"""version = 2
        disabled_plugins = {json.dumps(["io.containerd.internal.v1.opt", *unused])}
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "docker.io/library/{SANDBOX_IMAGE}"
        restrict_oom_score_adj = true
        disable_cgroup = true
        disable_apparmor = true
        cni = {{ bin_dir = "{CNI_PLUGINS}", conf_dir = {json.dumps(str(folder / "cni"))} }}
        """
    )
    address = f"10.77.0.{number + 2}"
    kubelet = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": address,
        "healthzPort": 0,
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
        "clusterDNS": [_ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        # It leaves the real machine alone, and does not care how full that is.
        "protectKernelDefaults": True,
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "oomScoreAdj": 0,
        "failSwapOn": False,
        "failCgroupV1": False,
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"memory.available": "1Mi"},
    }
    write(folder / "kubelet.json", kubelet)
    script = f"""
        mkdir -p /run/containerd
        mount --bind {folder}/lib /var/lib
        mount --bind {folder}/log /var/log
        mount --bind {folder}/run /run/containerd
        mount --make-rshared /
        containerd --config {folder}/containerd.toml >{name}-containerd.log 2>&1 &
        until ctr version >/dev/null 2>&1; do kill -0 $!; sleep 0.2; done
        ctr --namespace k8s.io images import {IMAGES}
        ctr --namespace k8s.io images tag docker.io/library/{SAVED_IMAGE} docker.io/library/trivet:latest
        exec kubelet --kubeconfig {KUBECONFIG} --config {folder}/kubelet.json --hostname-override {name} \\
            --node-ip {address} --node-labels topology.kubernetes.io/zone={ZONES[name]}
    """
    return start(name, "unshare", "--mount", "sh", "-ec", script)


def remove_containers(name: str) -> None:
    """The end of the namespaces would end their processes, but leave their control groups behind."""
    root = Path("/run", name, "run/runc/k8s.io")
    removals = [subprocess.Popen(["runc", "--root", root, "delete", "--force", each.name]) for each in root.glob("*")]
    for removal in removals:
        removal.wait()


def set_link(name: str, kubelet: subprocess.Popen[bytes], *, is_up: bool) -> None:
    """Drop all packets between a machine's pods and the rest, including DNS, or stop dropping them.

    The kubelets share the API server's network, so a kubelet is paused instead.
    """
    pods = f"10.78.{list(ZONES).index(name)}.0/24"
    for rule in (f"PREROUTING -s {pods} ! -d {pods}", f"FORWARD ! -s {pods} -d {pods}"):
        run("iptables", "-t", "mangle", "-D" if is_up else "-I", *rule.split(), "-j", "DROP")
    if (status := kubelet.poll()) is not None:
        sys.exit(f"the kubelet of {name} has ended with status {status}")
    kubelet.send_signal(signal.SIGCONT if is_up else signal.SIGSTOP)


def kill_containers(name: str) -> None:
    """This includes the sandboxes, so the pods get new addresses when the kubelet starts them again."""
    root = Path("/run", name, "run/runc/k8s.io")
    for each in list(root.glob("*")):
        subprocess.run(["runc", "--root", root, "kill", each.name, "KILL"], check=False)


def main(folder: str) -> None:
    if os.getpid() != 1:
        sys.exit("this changes mounts and the network, so it runs only in namespaces of its own")
    os.chdir(folder)
    isolate()
    start_api_server()
    kubelets = {name: start_machine(name, number) for number, name in enumerate(ZONES)}
    try:
        wait_for_api_server()
        start_controllers()
        create_volumes()
        os.write(1, b"started\n")
        for order, name in map(str.split, sys.stdin):
            set_link(name, kubelets[name], is_up=order == "return")
            if order == "switch-off":
                kill_containers(name)
            os.write(1, b"done\n")
    finally:
        for kubelet in kubelets.values():
            kubelet.kill()
        for name in ZONES:
            remove_containers(name)


if __name__ == "__main__":
    main(sys.argv[1])
