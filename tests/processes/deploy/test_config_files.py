"""Servers read configuration and ACL files as editors save them, and write files that they can read again."""

import codecs
import subprocess
import sys

import pytest
import redis

from tests.support.processes import HOST, ForkedServer, free_port
from trivet_node.config.loading import load_config
from trivet_node.config.rewriting import rewrite
from trivet_node.config.settings import Config
from trivet_sentinel.commands.table import CATALOG
from trivet_wire.acl import file
from trivet_wire.acl.selector import RuleError
from trivet_wire.acl.users import Users
from trivet_wire.config_text import config_lines, file_text

pytestmark = pytest.mark.long

SAVED = {
    "byte order mark": lambda text: text.encode("utf-8-sig"),
    "joined files": lambda text: b"".join(codecs.BOM_UTF8 + line for line in text.encode().splitlines(True)),
    "Latin-1": lambda text: text.encode("latin-1"),
    "Windows": lambda text: text.replace("\n", "\r\n").encode("cp1252"),
    "carriage returns": lambda text: text.replace("\n", "\r").encode(),
    "separator in a comment": lambda text: text.replace("for ", "for\u2028").encode(),
}
COMMENT = "# Zoë's settings for the café\n"
REWRITE = {"trivet_node": ("CONFIG", "REWRITE"), "trivet_sentinel": ("SENTINEL", "FLUSHCONFIG")}


@pytest.mark.parametrize("module", REWRITE)
@pytest.mark.parametrize("form", SAVED)
def test_files_of_editors_read_as_clean_ones(tmp_path, module, form):
    port, config, users = free_port(), tmp_path / "server.conf", tmp_path / "users.acl"
    config.write_bytes(SAVED[form](config_lines(("port", port), ("bind", HOST), ("aclfile", users)) + COMMENT))
    users.write_bytes(SAVED[form](f"user ann on >tea +@all\n{COMMENT}user bob off\n"))
    for _ in ("as saved", "as rewritten"):
        with ForkedServer([sys.executable, "-m", module, str(config)], port, tmp_path) as server:
            server.start()
            with redis.Redis(HOST, port, username="ann", password="tea") as client:
                assert client.acl_whoami() in ("ann", b"ann")
            assert server.call("ACL", "USERS") == [b"ann", b"bob", b"default"]
            assert server.call(*REWRITE[module]) == b"OK"
    assert config.read_bytes().count(b"port %d" % port) == 1
    assert "the café\n".encode("latin-1" if form in ("Latin-1", "Windows") else "utf-8") in config.read_bytes()


@pytest.mark.release
@pytest.mark.parametrize(
    ("module", "directive", "encoding"),
    [("trivet_node", "include", "utf-16"), ("trivet_sentinel", "aclfile", "utf-16-be"), ("trivet_proxy", "", "utf-16")],
)
def test_a_file_in_utf_16_is_refused_by_its_name(tmp_path, module, directive, encoding):
    config, wide = tmp_path / "server.conf", tmp_path / "wide.conf"
    config.write_text(config_lines(("port", free_port()), ("bind", HOST), (directive, wide)))
    wide.write_bytes(saved := f"{COMMENT}user default off\n".encode(encoding))
    command = [sys.executable, "-m", module, str(config if directive else wide)]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, wide.read_bytes()) == (1, saved)
    assert any(str(wide) in line and "not text in UTF-8" in line for line in (done.stdout + done.stderr).splitlines())


def test_a_password_in_another_encoding_is_named_as_the_cause():
    text = file_text(f"{COMMENT}requirepass café\n".encode("cp1252"), "redis.conf")
    [warning] = load_config(["/redis.conf"], lambda _: [text]).warnings
    assert "line 2 of /redis.conf is not text in UTF-8" in warning
    users = Users(CATALOG)
    with pytest.raises(RuleError, match=r"users\.acl:1: the password is not text in UTF-8"):
        file.load(users, "users.acl", lambda: "user ann on >café\n".encode("cp1252"))
    file.load(users, "users.acl", "user ann on >café\n".encode)
    assert users.find(b"ann") is not None


def test_raw_bytes_and_the_zeros_of_a_power_failure_are_no_reason_to_refuse():
    text = file_text(b"requirepass \xff\xfe\n" + bytes(9), "redis.conf")
    assert load_config(["redis.conf"], lambda _: [text]).requirepass == "\udcff\udcfe"
    # A rewrite adds its lines behind the zeros.
    text = file_text(rewrite(text, Config(timeout=5)).encode(), "redis.conf")
    assert load_config(["redis.conf"], lambda _: [text]).timeout == 5


@pytest.mark.parametrize("host", ["my host", 'a"b', "it's", "a\nport 1", "localhost\u201d", "a\\b"])
@pytest.mark.parametrize("others", [(), (HOST,)])
def test_rewritten_hosts_are_read_back(host, others):
    text = rewrite("", Config(replicaof=(host, 7000), bind=(host, *others)))
    loaded = load_config(["redis.conf"], lambda _: [text])
    assert (loaded.replicaof, loaded.bind, loaded.port) == ((host, 7000), (host, *others), Config().port)


def test_a_rewrite_replaces_a_user_after_a_tab():
    assert rewrite("appendonly no\nuser\tann on\n", Config(), users=["user ann off"]) == "appendonly no\nuser ann off\n"
