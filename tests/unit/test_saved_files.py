"""Whatever a node or a sentinel accepts from its users and saves, the next start reads back the same."""

import random
from pathlib import Path

import pytest

from tests.support.cluster_node import TestClusterNode
from tests.support.node import TestNode
from tests.support.sentinel_harness import MY_ID, SentinelHarness
from trivet_node.cluster.config_file import decode_config, encode_config
from trivet_node.cluster.options import ClusterOptions
from trivet_node.config.loading import load_config
from trivet_node.config.rewriting import rewrite
from trivet_node.config.settings import SETTINGS
from trivet_node.persistence.aof_manifest import Manifest, decode_manifest
from trivet_node.server.connections.acl import load_configured_users
from trivet_sentinel.commands.table import CATALOG, execute
from trivet_sentinel.config import loading, state_file
from trivet_sentinel.config.options import SCRIPT_OPTIONS, SETTING_ROWS
from trivet_sentinel.config.process_options import Config
from trivet_sentinel.config.users import load_users
from trivet_sentinel.machine.state import Options, Sentinel, Settings
from trivet_wire.acl import file
from trivet_wire.acl.users import Users
from trivet_wire.config_text import config_line, lines_of, to_bytes, to_text, words_of
from trivet_wire.process.files import DISK
from trivet_wire.quoting import quoted

PIECES = [
    *(bytes([byte]) for byte in b"ab1*()\"'\\#|,=@: \t\n\r\v\0\x1c\xff"),
    b" +flushall",
    "\u2028".encode(),
    b"\\x20",
]
USUAL_VALUES = b"yes,no,0,1,7,-1,100,4096,3mb,1gb,50%,always,a b,1 2,normal 1 2 3".split(b",")
seeds = pytest.mark.parametrize("seed", range(3))


def some_text(draw: random.Random) -> bytes:
    return b"".join(draw.choices(PIECES, k=draw.choice((0, 1, 1, 2, 3))))


def some_user(draw: random.Random, command: bytes) -> list[bytes]:
    """Return the arguments of ACL SETUSER. `command` takes a first argument."""

    def rule() -> bytes:
        return draw.choice((b"~", b"%R~", b"%RW~", b"&", b"+%s|" % command)) + some_text(draw)

    selector = b"(%s)" % b" ".join(quoted(rule()) for _ in range(draw.randint(1, 2)))
    rules = draw.sample([b"on", b">" + some_text(draw), b"%RW~*", rule(), rule(), selector, selector], 3)
    return [draw.choice((b"app", some_text(draw))), *rules]


def rights(users: Users) -> list[object]:
    """Return the users' lines, and what a line could show wrongly."""
    found = [user for name in users.names() if (user := users.find(name))]
    selectors = [(user.name, one.commands, one.first_arguments) for user in found for one in user.selectors]
    return [*users.lines(), *selectors]


def check_users(node: TestNode) -> None:
    users = node.server.users
    again = Users(users.catalog)
    file.load(again, "users.acl", lambda: file.render(users))
    assert rights(again) == rights(users)
    text = rewrite("", node.server.config, users=file.user_lines(users, ""))
    restarted = TestNode(load_config(["node.conf"], lambda _: [text]))
    load_configured_users(restarted.server)
    assert rights(restarted.server.users) == rights(users)


@seeds
def test_users_in_the_acl_file_and_the_configuration(seed: int) -> None:
    draw, node = random.Random(seed), TestNode()
    replies = [node.call("ACL", "SETUSER", *some_user(draw, b"select")) for _ in range(40)]
    assert b"OK" in replies
    check_users(node)


@pytest.mark.parametrize("rules", [["(+get ~order:(eu|us))"], ['("~it\'s" +get)'], ["%R~*", "%W~*", "~a"]])
def test_unusual_patterns_are_kept(rules: list[str]) -> None:
    node = TestNode()
    assert node.call("ACL", "SETUSER", "app", "on", *rules) == b"OK"
    check_users(node)


@pytest.mark.parametrize("words", [["app", "+select|0 +flushall"], ["app", '("+select|0 +flushall")'], ["", "on"]])
def test_users_that_a_file_cannot_hold_are_refused(words: list[str]) -> None:
    node = TestNode()
    assert node.call("ACL", "SETUSER", *words).startswith("ERR ")
    assert node.run("ACL USERS") == [b"default"]


@pytest.mark.parametrize(
    ("rules", "saved"),
    [
        (["(+get ~order:(eu|us))"], "resetchannels -@all (~order:(eu|us) resetchannels -@all +get)"),
        (["(+get &a))", "(+set)"], "resetchannels -@all (resetchannels &a) -@all +get) (resetchannels -@all +set)"),
        (['("~it\'s" +get)'], "resetchannels -@all (~it's resetchannels -@all +get)"),
        (["%R~*", "%W~*", "~a"], "~* ~a resetchannels -@all"),
    ],
)
def test_users_open_as_release_0_9_saved_them(rules: list[str], saved: str) -> None:
    node = TestNode()
    assert node.call("ACL", "SETUSER", "app", "on", *rules) == b"OK"
    again = Users(node.server.users.catalog)
    file.load(again, "users.acl", f"user app on {saved}\n".encode)
    assert rights(again) == rights(node.server.users)


@pytest.mark.parametrize("rule", ["+select|0 +flushall", r"+select|0\tx", r"+select|0\x00x"])
def test_a_configuration_with_a_space_in_a_first_argument_still_opens(rule: str) -> None:
    node = TestNode(load_config(["node.conf"], lambda _: [f'user app on +get "{rule}"']))
    load_configured_users(node.server)
    assert node.run("ACL LIST")[0] == b"user app on resetchannels -@all +get"


def test_a_configuration_with_a_nameless_user_still_opens() -> None:
    node = TestNode(load_config(["node.conf"], lambda _: ['user "" on nopass resetchannels -@all']))
    load_configured_users(node.server)
    assert node.run("ACL USERS") == [b"", b"default"]


@seeds
def test_settings(seed: int) -> None:
    draw, node = random.Random(seed), TestNode()
    names = [name for name, row in SETTINGS.items() if name == row.name and name != "dir"]
    for name in names:
        for text in (*draw.sample(USUAL_VALUES, 8), some_text(draw)) if seed else (b"",):
            node.call("CONFIG", "SET", name, text)
    assert node.run("CONFIG SET notify-keyspace-events AnK") == b"OK"
    again = load_config(["node.conf"], lambda _: [rewrite("", node.server.config)])
    for name in names:
        attribute = SETTINGS[name].attribute
        assert getattr(again, attribute) == getattr(node.server.config, attribute), name


def started(files: dict[str, str], *options: str) -> TestNode:
    node = TestNode(load_config(["main.conf", *options], lambda path: [files[Path(path).name]]))
    load_configured_users(node.server)
    return node


def restarted_after_rewrite(node: TestNode, files: dict[str, str], *options: str) -> TestNode:
    config = node.server.config
    users = file.user_lines(node.server.users, config.requirepass, config.included_users)
    files["main.conf"] = rewrite(files["main.conf"], config, users=users)
    return started(files, *options)


@pytest.mark.parametrize("main", ["include more.conf\n{}", "{}\ninclude more.conf"])
@pytest.mark.parametrize("own", ["", "maxmemory 5\nsave 7 7\nrequirepass own"])
@pytest.mark.parametrize("changes", [(), ("maxmemory", "0", "requirepass", "", "save", ""), ("maxmemory", "9")])
def test_settings_of_an_included_file(main: str, own: str, changes: tuple[str, ...]) -> None:
    files = {"main.conf": main.format(own), "more.conf": "maxmemory 1\nsave 9 1\nrequirepass p\nreplicaof a 1"}
    node = started(files)
    config = node.server.config
    for name, value in zip(changes[::2], changes[1::2], strict=True):
        row = SETTINGS[name]
        setattr(config, row.attribute, row.parse([] if name == "save" else [value], getattr(config, row.attribute)))
    config.replicaof = None if changes else config.replicaof
    texts = set()
    for _ in range(3):
        node = restarted_after_rewrite(node, files)
        texts.add(files["main.conf"])
        for name, row in SETTINGS.items():
            assert getattr(node.server.config, row.attribute) == getattr(config, row.attribute), name
    assert len(texts) == 1


@pytest.mark.parametrize("main", ["include more.conf", "user own on\ninclude more.conf"])
def test_users_of_an_included_file_and_of_the_command_line(main: str) -> None:
    files = {"main.conf": main, "more.conf": "user app on +get\nuser old on nopass\nuser default on nopass +acl"}
    options = ("--user", "given", "on")
    node = started(files, *options)
    assert node.run("ACL SETUSER app -get +set") == node.run("ACL SETUSER default ~* &* +@all") == b"OK"
    assert node.run("ACL DELUSER old") == 1
    again = restarted_after_rewrite(node, files, *options)
    # No line can remove a user.
    assert node.run("ACL SETUSER old off") == b"OK"
    assert rights(again.server.users) == rights(node.server.users)
    assert "user app of an included file" in again.server.config.warnings[0]


def test_users_of_a_file_that_a_sentinel_includes(tmp_path: Path) -> None:
    path, more = tmp_path / "sentinel.conf", tmp_path / "more.conf"
    more.write_text("user old on nopass +@all\n")
    path.write_text(config_line("include", more))
    config = loading.load(DISK, path, ())
    lines = file.user_lines(Users(CATALOG), "", config.included_users())
    path.write_text(state_file.render(config.lines, SentinelHarness().sentinel, lines))
    assert load_users(loading.load(DISK, path, ()), CATALOG).log_in(b"old", b"") is None


@seeds
def test_nodes_conf(seed: int) -> None:
    draw, node = random.Random(seed), TestClusterNode()
    names = [name for name in SETTINGS if name.startswith(("cluster-announce", "external-endpoint"))]
    for _ in range(200):
        node.call("CONFIG", "SET", draw.choice(names), some_text(draw) + draw.choice((b"", b":1")))
        mine = node.state.myself
        again = decode_config(encode_config(node.state), ClusterOptions(), draw).myself
        assert (again.host, again.hostname, again.metadata) == (mine.host, mine.hostname, mine.metadata)
    assert mine.metadata != TestClusterNode().state.myself.metadata


@seeds
def test_sentinel_conf(seed: int, tmp_path: Path) -> None:
    draw, harness = random.Random(seed), SentinelHarness()
    path = tmp_path / "sentinel.conf"
    sentinel, users = harness.sentinel, harness.server.users
    lines: list[str] = []
    for _ in range(25):
        for request in (
            ("SENTINEL", "MONITOR", some_text(draw), some_text(draw), "6379", "1"),
            ("SENTINEL", "SET", "m", draw.choice(("auth-pass", "auth-user")), some_text(draw)),
            ("SENTINEL", "SET", "m", "rename-command", some_text(draw), some_text(draw)),
            (
                "SENTINEL",
                "CONFIG",
                "SET",
                draw.choice(("announce-ip", "sentinel-user", "sentinel-pass")),
                some_text(draw),
            ),
            ("ACL", "SETUSER", *some_user(draw, b"ping")),
        ):
            execute(
                harness.server,
                harness.client,
                [word.encode() if isinstance(word, str) else word for word in request],
                harness.now_ms,
            )
        path.write_bytes(to_bytes(state_file.render(lines, sentinel, file.user_lines(users, ""))))
        config = loading.load(DISK, path, ())
        again = Sentinel(MY_ID, draw, config.options)
        state_file.restore(config, again)
        assert again.options == sentinel.options
        assert groups_of(again) == groups_of(sentinel)
        assert rights(load_users(config, CATALOG)) == rights(users)
        lines = config.lines
    initial = SentinelHarness().sentinel
    assert sentinel.options != initial.options and groups_of(sentinel) != groups_of(initial)


def test_a_sentinel_keeps_defaults_that_replace_included_values(tmp_path: Path) -> None:
    path, more = tmp_path / "sentinel.conf", tmp_path / "more.conf"
    own = [f"{row.name} m 7" for row in SETTING_ROWS if row.arity == 1 and row.name not in SCRIPT_OPTIONS]
    own = [line.replace("voters m 7", "voters m yes") for line in own]
    common = ["announce-ip a", "announce-port 1", "sentinel-user u", "sentinel-pass p", "announce-hostnames yes"]
    common += ["resolve-hostnames no", "deny-scripts-reconfig no", f"myid {MY_ID}"]
    lines = ["monitor m 127.0.0.1 1 1", "rename-command m CONFIG c", "known-replica m 127.0.0.1 2", *own, *common]
    more.write_text("".join(f"sentinel {line}\n" for line in lines))
    path.write_text(config_line("include", more))
    config, sentinel = started_sentinel(path)
    sentinel.options, sentinel.groups["m"].settings = Options(), Settings(1)
    for _ in range(2):
        path.write_text(state_file.render(config.lines, sentinel, (), config.included_words))
        config, sentinel = started_sentinel(path)
        assert (sentinel.options, sentinel.groups["m"].settings) == (Options(), Settings(1))


def started_sentinel(path: Path) -> tuple[Config, Sentinel]:
    config = loading.load(DISK, path, ())
    sentinel = Sentinel(MY_ID, random.Random(0), config.options)
    state_file.restore(config, sentinel)
    return config, sentinel


def saved_and_restarted(path: Path, password: str | None = None) -> Sentinel:
    """Start a sentinel, change its password for other sentinels unless that is None, and let it save its file."""
    config, sentinel = started_sentinel(path)
    if password is not None:
        sentinel.options.sentinel_pass = password
    path.write_text(state_file.render(config.lines, sentinel, (), config.included_words))
    return sentinel


def test_a_sentinel_follows_an_included_file_that_has_only_stated_a_default(tmp_path: Path) -> None:
    path, more = tmp_path / "sentinel.conf", tmp_path / "more.conf"
    path.write_text(f"sentinel monitor m 127.0.0.1 1 1\n{config_line('include', more)}")
    for value in ("auto:30000", "5000"):
        more.write_text(f"sentinel down-after-milliseconds m {value}")
        assert saved_and_restarted(path).groups["m"].settings.down_after == value


def test_a_sentinel_saves_an_option_below_the_included_file_that_sets_it(tmp_path: Path) -> None:
    path, more = tmp_path / "sentinel.conf", tmp_path / "more.conf"
    more.write_text("sentinel sentinel-pass included")
    path.write_text(f"sentinel sentinel-pass first\n{config_line('include', more)}")
    saved_and_restarted(path, "new")
    assert saved_and_restarted(path).options.sentinel_pass == "new"


def test_a_node_leaves_no_old_password_above_an_included_file() -> None:
    files = {"node.conf": "requirepass old\ninclude more.conf\n", "more.conf": "requirepass included"}
    config = load_config(["node.conf"], lambda path: [files[Path(path).name]])
    config.requirepass = "new"
    text = rewrite(files["node.conf"], config)
    assert [line for line in text.splitlines() if "requirepass" in line] == ['requirepass "new"']


def test_a_password_that_looks_like_rules_stays_as_it_is() -> None:
    users = TestNode().server.users
    assert users.load(b"app", b"on >p(~* ~a &* +@all".split()).accepts(b"p(~*")


def groups_of(sentinel: Sentinel) -> dict[str, object]:
    return {name: (group.primary.address, group.settings) for name, group in sentinel.groups.items()}


@seeds
def test_the_manifest(seed: int) -> None:
    draw = random.Random(seed)
    for _ in range(200):
        manifest = Manifest(to_text(some_text(draw)))
        manifest.replace_base(manifest.next_base_name("rdb"), 0)
        manifest.add_increment()
        again = decode_manifest(manifest.name, manifest.encode())
        assert [each.name for each in again.files()] == [each.name for each in manifest.files()]


@seeds
def test_a_sentinel_keeps_the_bytes_that_it_accepts(seed: int) -> None:
    draw = random.Random(seed)
    for value in (b"p\xff", *(some_text(draw) for _ in range(20))):
        for request in (
            [b"MONITOR", b"other", value, b"6379", b"1"],
            [b"MONITOR-CLUSTER", b"other", value, b"6379", b"1"],
            *([b"SET", b"m", name, value] for name in (b"auth-pass", b"auth-user")),
            [b"SET", b"m", b"rename-command", b"config", value],
            *([b"CONFIG", b"SET", name, value] for name in (b"announce-ip", b"sentinel-user", b"sentinel-pass")),
        ):
            harness = SentinelHarness()
            before = state_file.render([], harness.sentinel)
            execute(harness.server, harness.client, [b"SENTINEL", *request], harness.now_ms)
            after = state_file.render([], harness.sentinel)
            saved = [to_bytes(word) for line in lines_of(after) for word in words_of(line) or []]
            assert after == before or value in saved, request
