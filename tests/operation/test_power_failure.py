"""A power failure of the one machine of `trivet up`, on a real file system.

A copy of the image of a mounted ext4 has only what has reached the disk. The rest is in the cache of the mount.
"""

import contextlib
import itertools
import os
import shutil
import signal
import subprocess
import sys
import threading

import psutil
import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.support.forked_commands import run_forked
from tests.support.processes import HOST, free_ports, saved_watermark, start_trivet_node, wait_until
from trivet_deploy.servers.launcher import state
from trivet_deploy.servers.launcher.folders import config_path
from trivet_deploy.servers.supervisor.processes import running_since

pytestmark = [pytest.mark.long, pytest.mark.needs("mkfs.ext4", "mount", "umount")]

WRITERS = 4
WRITES = 400
TIMEOUT_S = 120


@contextlib.contextmanager
def mounted(image, place):
    # Without this option, ext4 would commit its journal by itself every five seconds.
    done = subprocess.run(["mount", "-o", "loop,commit=600", image, place], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"this user cannot mount an image: {done.stderr}")
    try:
        yield
    finally:
        kill_servers(place / "cluster")
        subprocess.run(["umount", "--lazy", place], check=True)


def kill_servers(folder):
    """Stop all servers before any ends, so that none reacts to the end of another."""
    saved = state.load(folder)
    pids = [] if saved is None else [each.pid for each in saved.processes.values()]
    servers = [
        each for each in psutil.process_iter(["cwd"]) if each.pid in pids and str(folder) in str(each.info["cwd"])
    ]
    for number, server in itertools.product((signal.SIGSTOP, signal.SIGKILL), servers):
        server.send_signal(number)
    wait_until(lambda: not any(running_since(each.pid) for each in servers), TIMEOUT_S, "the servers have ended")
    return len(servers)


def up(folder, port, *options):
    done = run_forked(
        "up", "--detach", "--dir", folder, "--port", str(port), "--sentinel-port", str(port + 6), *options
    )
    assert done.returncode == 0, done.stdout + done.stderr


def write(port, name, acknowledged, has_failed):
    with contextlib.suppress(redis.RedisError, redis.exceptions.RedisClusterException), client_of(port) as client:
        for number in itertools.takewhile(lambda _: not has_failed.is_set(), itertools.count()):
            client.set(f"{name}:{number}", number)
            acknowledged[f"{name}:{number}"] = b"%d" % number


def client_of(port):
    return redis.RedisCluster(HOST, port, socket_timeout=TIMEOUT_S, retry=Retry(NoBackoff(), 0))


def test_a_plain_cluster_loses_no_acknowledged_write(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    image, copy, place = tmp_path / "disk.img", tmp_path / "copy.img", tmp_path / "mount"
    folder, port = place / "cluster", free_ports(9)
    place.mkdir()
    image.touch()
    os.truncate(image, 64 << 20)
    subprocess.run(["mkfs.ext4", "-q", "-b", "4096", image], check=True)
    acknowledged, has_failed = {}, threading.Event()
    with mounted(image, place):
        up(folder, port)
        writers = [threading.Thread(target=write, args=(port, n, acknowledged, has_failed)) for n in range(WRITERS)]
        for writer in writers:
            writer.start()
        try:
            wait_until(lambda: len(acknowledged) >= WRITES, TIMEOUT_S, "enough writes are acknowledged")
            (place / "unsynced").write_text("only in the cache")
            assert kill_servers(folder) == 9
            subprocess.run(["cp", image, copy], check=True)
        finally:
            has_failed.set()
    for writer in writers:
        writer.join()
    with mounted(copy, place):
        assert not (place / "unsynced").exists() or (place / "unsynced").read_text() != "only in the cache"
        up(folder, port)
        with client_of(port) as client:
            assert {key: client.get(key) for key in acknowledged} == acknowledged


def test_a_primary_whose_volume_was_restored_from_a_snapshot_waits_for_its_replica(tmp_path, monkeypatch):
    """Inodes and times are the same in a snapshot, so only the voters know that the node lacks writes."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    image, snapshot, folder, port = (
        tmp_path / "disk.img",
        tmp_path / "snapshot.img",
        tmp_path / "cluster",
        free_ports(9),
    )
    subprocess.run(["mkfs.ext4", "-q", "-b", "4096", image, "32M"], check=True)
    keys = [f"key{number}" for number in range(500)]
    try:
        up(folder, port, "--no-cluster")
        assert run_forked("down", "--dir", folder).returncode == 0
        primary, replica = state.load(folder).plan.nodes
        volume = folder / primary.name
        files = volume.rename(tmp_path / "files")
        volume.mkdir()
        with mounted(image, volume):
            shutil.copytree(files, volume, dirs_exist_ok=True)
            os.sync()
            up(folder, port, "--no-cluster")
            subprocess.run(["cp", image, snapshot], check=True)
            with redis.Redis(HOST, primary.port) as client:
                written = client.info("replication")["master_repl_offset"]
                assert [client.set(key, 1) for key in keys] == [True] * len(keys)
            voters = [folder / each.name for each in state.load(folder).plan.sentinels]
            wait_until(
                lambda: min(map(saved_watermark, voters)) > written, TIMEOUT_S, "the voters have saved the offset"
            )
            kill_servers(folder)
        with mounted(snapshot, volume):
            with contextlib.ExitStack() as stack:
                programs = {primary: "trivet_node"} | dict.fromkeys(
                    state.load(folder).plan.sentinels, "trivet_sentinel"
                )
                for server, program in programs.items():
                    command = [sys.executable, "-m", program, str(config_path(folder, server))]
                    process = stack.enter_context(subprocess.Popen(command, cwd=folder / server.name))
                    stack.callback(process.kill)
                client = stack.enter_context(redis.Redis(HOST, primary.port))
                wait_until(lambda: is_waiting(client), TIMEOUT_S, "the node has compared")
            up(folder, port, "--no-cluster")
            with redis.Redis(HOST, replica.port) as client:
                assert (client.role()[0], client.exists(*keys)) == (b"master", len(keys))
            kill_servers(folder)
    finally:
        kill_servers(folder)


def is_waiting(client):
    with contextlib.suppress(redis.ConnectionError):
        fields = client.info("replication")
        return (fields.get("sync_state"), fields.get("sync_is_member")) == ("waiting", 0)
    return False


@contextlib.contextmanager
def small_tmpfs(place):
    place.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=40m", "tmpfs", place], check=False).returncode != 0:
        pytest.skip("this user cannot mount a tmpfs")
    try:
        yield place
    finally:
        subprocess.run(["umount", "--lazy", place], check=True)


@pytest.mark.needs("fstrim")
def test_the_writes_after_a_failed_fsync_and_a_restart_survive(tmp_path):
    """The disk is thinly provisioned: its free blocks have no room behind them while the tmpfs is full."""
    empty, copy, place = tmp_path / "empty.img", tmp_path / "copy.img", tmp_path / "mount"
    place.mkdir()
    subprocess.run(["mkfs.ext4", "-q", "-b", "4096", empty, "32M"], check=True)
    keys = [f"key{number}" for number in range(20)]
    with small_tmpfs(tmp_path / "pool") as pool:
        image, filler = pool / "disk.img", pool / "filler"
        image.write_bytes(empty.read_bytes())
        with mounted(image, place), start_trivet_node(tmp_path, *durable_in(place)) as node:
            subprocess.run(["fstrim", place], check=True)
            with pytest.raises(OSError, match="No space"):
                filler.write_bytes(b"x" * (40 << 20))
            with pytest.raises(ConnectionError):
                node.call("SET", "refused", "x" * 100_000)
            assert "Fail to fsync" in node.log()
            node.kill()
            filler.unlink()
            node.start()
            assert [node.call("SET", key, 1) for key in keys] == [b"OK"] * len(keys)
            node.kill()
            copy.write_bytes(image.read_bytes())
    with mounted(copy, place), start_trivet_node(tmp_path, *durable_in(place)) as node:
        assert node.call("EXISTS", *keys) == len(keys)


def durable_in(place):
    return "--dir", str(place), "--appendonly", "yes", "--appendfsync", "always"
