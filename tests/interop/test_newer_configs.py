"""Nodes and sentinels start with the configuration and ACL files of Redis 8.8 and Valkey 9.1."""

import fnmatch
import re
import sys

import pytest

from tests.support.newer_data import start_newer_server
from tests.support.processes import HOST, ForkedServer, start_sentinel, start_server, start_trivet_node
from tests.support.servers import trivet_and_redis
from tests.support.tools import NEWER_SERVERS, ROOT, newer_server

pytestmark = pytest.mark.long

IN_FOREGROUND = ("--daemonize", "no", "--pidfile", "", "--logfile", "")


def start_with(file, module="trivet_node"):
    return start_server([sys.executable, "-m", module, str(file)], file.parent, *IN_FOREGROUND, kind=ForkedServer)


def stock(name):
    """Return a file that comes with Redis 8.8, without the lines that name a directory. Valkey's package has none."""
    return re.sub(r"(?m)^dir .*", "", (newer_server("redis-8").parents[1] / "etc" / name).read_text())


def test_the_stock_files_start(tmp_path):
    (tmp_path / "node.conf").write_text(stock("redis.conf"))
    with start_with(tmp_path / "node.conf") as node:
        (warning,) = [line for line in node.log().splitlines() if "without effect here" in line]
        assert "set-max-listpack-value (sets have the encodings of Redis 7.0)" in warning
        (tmp_path / "sentinel.conf").write_text(stock("redis-sentinel.conf").replace(" 6379 ", f" {node.port} "))
        with start_with(tmp_path / "sentinel.conf", "trivet_sentinel") as sentinel:
            assert int(sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[1]) == node.port


@pytest.mark.parametrize("name", NEWER_SERVERS)
def test_a_rewritten_file_with_all_settings_starts(tmp_path, name):
    file = tmp_path / "server.conf"
    file.write_text("enable-debug-command yes\nmasterauth first\nslowlog-max-len 7\n")
    with start_server([str(newer_server(name)), str(file)], tmp_path) as newer:
        assert newer.call("DEBUG", "CONFIG-REWRITE-FORCE-ALL") == b"OK"
        words = [word.decode() for word in newer.call("CONFIG", "GET", "*")]
    # The rewrite leaves out aliases and empty settings.
    pairs = dict(zip(words[::2], words[1::2], strict=True))
    lines = [f'{option} "{value}"\n' for option, value in pairs.items() if option not in ("replicaof", "slaveof")]
    file.write_text("".join(lines) + file.read_text())
    (tmp_path / "sentinel.conf").write_text(file.read_text())
    with start_with(tmp_path / "sentinel.conf", "trivet_sentinel") as sentinel:
        assert sentinel.call("PING") == b"PONG"
    with start_with(file) as node:
        assert node.call("CONFIG", "GET", "masterauth", "slowlog-max-len")[1::2] == [b"first", b"7"]
        node.call("CONFIG", "SET", "masterauth", "")
        assert node.call("CONFIG", "REWRITE") == b"OK"
        node.kill()
        node.start()
        assert node.call("CONFIG", "GET", "masterauth")[1] == b""


def rules_for_all_commands(server):
    categories = [b"@" + category for category in server.call("ACL", "CAT")]
    return [sign + word for sign in (b"+", b"-") for word in [*categories, *server.call("COMMAND", "LIST")]]


@pytest.mark.parametrize("name", NEWER_SERVERS)
def test_the_state_of_a_sentinel_is_kept(tmp_path, name):
    file = tmp_path / "sentinel.conf"
    with start_trivet_node(tmp_path) as node:
        file.write_text(f"loglevel nothing\nsentinel monitor m {HOST} {node.port} 1\n")
        with start_server([str(newer_server(name)), str(file), "--sentinel"], tmp_path) as newer:
            assert newer.call("ACL", "SETUSER", "u", *rules_for_all_commands(newer)) == b"OK"
            assert newer.call("SENTINEL", "SET", "m", "master-reboot-down-after-period", 1234) == b"OK"
            own_id = newer.call("SENTINEL", "MYID")
        with start_with(file, "trivet_sentinel") as sentinel:
            assert sentinel.call("SENTINEL", "MYID") == own_id
            sentinel.call("SENTINEL", "FLUSHCONFIG")
            assert re.findall(r"\w+-reboot.*", file.read_text()) == ["master-reboot-down-after-period m 1234"]


@pytest.mark.parametrize("name", NEWER_SERVERS)
def test_an_acl_file_may_name_every_command(tmp_path, name):
    file = tmp_path / "users.acl"
    file.touch()
    with start_newer_server(name, tmp_path, "--aclfile", str(file)) as newer:
        assert newer.call("ACL", "SETUSER", "u", *rules_for_all_commands(newer), "(+get ~a)") == b"OK"
        newer.call("ACL", "SAVE")
    with start_trivet_node(tmp_path, "--aclfile", str(file)) as node:
        assert node.call("ACL", "DRYRUN", "u", "GET", "a") == b"OK"
        assert b"no permissions" in node.call("ACL", "DRYRUN", "u", "MODULE", "LIST")


@pytest.mark.parametrize(("name", "title"), [("redis-8", "Redis"), ("valkey", "Valkey")])
def test_the_manual_lists_the_missing_commands(tmp_path, name, title):
    row = re.search(rf"\| commands of {title} \|[^;|]*", (ROOT / "docs/compatibility.md").read_text())[0]
    with start_newer_server(name, tmp_path) as newer, start_trivet_node(tmp_path) as node:
        missing = set(newer.call("COMMAND", "LIST")) - set(node.call("COMMAND", "LIST"))
    names = {command.decode().upper().replace("|", " ") for command in missing}
    listed = [fnmatch.filter(names, f"{pattern}*") for pattern in re.findall("`(.+?)`", row)]
    assert all(listed)
    assert set().union(*listed) == names


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("tls-auth-clients-user CN", "certificates"),
        ("unixsocketgroup staff", "group of its socket"),
        ("import-mode yes", "expired keys"),
        ("user u on db=0,1", "some databases"),
        ("user u on (resetdbs +ping)", "some databases"),
        ("user u on +@all -flushal", "Unknown command"),
    ],
)
def test_what_protects_data_is_not_ignored(tmp_path, line, reason):
    with pytest.raises(RuntimeError, match=reason):
        start_trivet_node(tmp_path, *f"--{line}".split()).kill()
    with pytest.raises(RuntimeError, match=reason):
        start_sentinel(tmp_path, line).kill()


def test_newer_values_become_the_closest_ones(tmp_path):
    values = {
        "maxmemory-policy volatile-lrm": "volatile-lru",
        "repl-diskless-load flush-before-load": "disabled",
        "notify-keyspace-events xoKS": "xK",
        "cluster-slot-stats-enabled cpu net": "yes",
    }
    file = tmp_path / "node.conf"
    file.write_text("\n".join([*values, 'rename-command MODULE ""', 'rename-command COMMANDLOG ""']))
    with start_with(file) as node:
        for line, value in values.items():
            assert node.call("CONFIG", "GET", line.split()[0])[1] == value.encode()
            assert f"{line} (Trivet uses '{value}')" in node.log()
        assert "unknown command" in str(node.call("MODULE", "LIST"))


@pytest.mark.parametrize("enabled", ["no", "local"])
def test_module_refuses_like_a_redis_without_modules(tmp_path, enabled):
    with trivet_and_redis(tmp_path, "--enable-module-command", enabled) as (ours, real):
        for words in ("LIST x", "LOAD ./missing", "LOADEX ./missing", "UNLOAD x", "x", ""):
            assert str(ours.call("MODULE", *words.split())) == str(real.call("MODULE", *words.split()))
