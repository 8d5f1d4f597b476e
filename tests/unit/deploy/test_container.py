"""What a server in a container gets from its variables, the image and its volume. The servers' own code reads it."""

import os
import random
import sys

import pytest

from tests.support.contained_servers import Node, Sentinel
from tests.support.entry_point import Volume
from tests.support.tools import ROOT
from trivet_deploy.cli import container as entry_point
from trivet_deploy.model.container import SettingsError
from trivet_node.config.loading import load_config
from trivet_node.system.config_files import read_config_files

PASSWORDS = ("old", "two 'words\"", "--dashes", "$x#é")


def accepted(server):
    """Return which of the passwords a server accepts. The empty one stands for no login."""
    if not server.users.needs_login():
        return {""}
    return {each for each in PASSWORDS if server.users.log_in(b"default", each.encode())}


@pytest.fixture(params=["image", "proxy"])
def volume(request, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "templates").mkdir()
    for path in (ROOT / "deploy" / request.param).glob("*.conf"):
        (tmp_path / "templates" / path.name).write_text(path.read_text().replace("dir /data\n", ""))
    return Volume(tmp_path / "data", tmp_path / "templates")


def change_by_hand(node, sentinel, new, steps):
    """Take the first steps of a change as in Redis, where servers log in at each other with the password."""
    node.run("ACL", "SETUSER", "default", f">{new}")
    sentinel.users.default.apply(f">{new}".encode(), None)
    if steps > 1:
        node.run("CONFIG", "SET", "masterauth", new)
        sentinel.group.auth_pass = sentinel.state.options.sentinel_pass = new
    if steps > 2:
        node.run("CONFIG", "SET", "requirepass", new)
        sentinel.users.set_password(new.encode())
    node.rewrite()
    sentinel.save()


@pytest.mark.parametrize("seed", range(3))
def test_after_any_changes_of_the_password_the_servers_can_log_in_at_each_other(volume, seed):
    rng, before = random.Random(seed), None
    for _ in range(8):
        password = rng.choice(["", *PASSWORDS, before or ""])
        node, sentinel = Node(volume, TRIVET_PASSWORD=password), Sentinel(volume, TRIVET_PASSWORD=password)
        to_peers = sentinel.state.options.sentinel_pass or sentinel.state.options.requirepass
        for server in (node, sentinel):
            assert {node.config.masterauth, sentinel.group.auth_pass, to_peers} <= accepted(server)
            assert accepted(server) == {password} or password == before
        node.rewrite()
        if password and rng.random() < 0.6:
            change_by_hand(node, sentinel, rng.choice(PASSWORDS), rng.randint(1, 3))
        before = password


@pytest.mark.parametrize("steps", [0, 3])
def test_an_unchanged_variable_brings_no_old_password_back_and_a_changed_one_counts(volume, steps):
    node, sentinel = Node(volume, TRIVET_PASSWORD="old"), Sentinel(volume, TRIVET_PASSWORD="old")
    if steps:
        change_by_hand(node, sentinel, "--dashes", steps)
    else:
        node.run("ACL", "SETUSER", "default", "resetpass", ">--dashes")
        sentinel.users.set_password(b"--dashes")
        sentinel.save()
    for password, valid in (("old", "--dashes"), ("old", "--dashes"), ("$x#é", "$x#é"), ("old", "old")):
        assert [accepted(each(volume, TRIVET_PASSWORD=password)) for each in (Node, Sentinel)] == [{valid}] * 2


def test_an_unchanged_variable_brings_no_old_password_back_beside_included_users(volume, tmp_path):
    (tmp_path / "own").write_text("user app on >word\n")
    node = Node(volume, "--include", str(tmp_path / "own"), TRIVET_PASSWORD="old")
    node.run("CONFIG", "SET", "requirepass", "--dashes")
    node.rewrite()
    for _ in range(2):
        assert accepted(Node(volume, "--include", str(tmp_path / "own"), TRIVET_PASSWORD="old")) == {"--dashes"}


def test_the_secret_of_the_servers_outlasts_all_variables(volume):
    node, sentinel = Node(volume, TRIVET_PASSWORD="old"), Sentinel(volume, TRIVET_PASSWORD="old")
    node.config.server_secret = sentinel.state.options.server_secret = "sesame"
    node.rewrite()
    sentinel.save()
    assert Node(volume).config.server_secret == Sentinel(volume).state.options.server_secret == "sesame"


def test_a_saved_bus_secret_that_is_the_password_goes(volume):
    for secret, kept in (("old", ""), ("own", "own")):
        node = Node(volume, TRIVET_PASSWORD="old")
        node.config.cluster_secret = secret
        node.rewrite()
        assert Node(volume, TRIVET_PASSWORD="old").config.cluster_secret == kept


def test_a_restart_keeps_the_second_password_until_the_variable_changes(volume):
    change_by_hand(Node(volume, TRIVET_PASSWORD="old"), Sentinel(volume, TRIVET_PASSWORD="old"), "--dashes", 2)
    for password, valid in (("old", {"old", "--dashes"}), ("--dashes", {"--dashes"})):
        assert [accepted(each(volume, TRIVET_PASSWORD=password)) for each in (Node, Sentinel)] == [valid] * 2


@pytest.mark.parametrize(("variable", "password"), [("", "old"), ("--dashes", "--dashes")])
def test_files_of_an_earlier_release_keep_their_users_and_a_password(volume, variable, password):
    additions = {
        "node.conf": 'requirepass "old"\nmasterauth "old"\nmaxmemory 1234567\nuser app on ">a b" ~* +get (~x +set)\n',
        "sentinel.conf": "sentinel auth-pass trivet old\nsentinel sentinel-pass old\nuser default on >old ~* +@all\n",
    }
    for name, text in additions.items():
        template = (volume.templates / name).read_text().replace("cluster-enabled yes", "")
        (volume.directory / name).write_text(template + text)
    for _ in range(2):
        node, sentinel = Node(volume, TRIVET_PASSWORD=variable), Sentinel(volume, TRIVET_PASSWORD=variable)
        assert accepted(node) == accepted(sentinel) == {password}
        assert node.config.masterauth == sentinel.group.auth_pass == sentinel.state.options.sentinel_pass == password
        assert node.config.maxmemory == 1234567
        assert len(node.users.log_in(b"app", b"a b").selectors) == 2


def test_users_and_saved_settings_last_and_a_variable_wins_while_it_is_set(volume):
    node = Node(volume)
    node.run("ACL", "SETUSER", "app", "on", ">word")
    node.run("CONFIG", "SET", "maxmemory", "5mb", "hz", "20")
    node.rewrite()
    node = Node(volume, TRIVET_SETTINGS='--maxmemory 7mb --save "60 1" --slave-read-only no')
    assert node.users.log_in(b"app", b"word")
    assert (node.config.maxmemory, node.config.hz, len(node.config.save)) == (7 << 20, 20, 1)
    node.rewrite()
    config = Node(volume).config
    assert (config.maxmemory, config.hz, len(config.save), config.replica_read_only) == (0, 20, 0, True)


def test_an_unchanged_variable_brings_no_deleted_user_back_but_a_changed_one_does(volume):
    Node(volume, TRIVET_SETTINGS="--user app on >word").run("ACL", "DELUSER", "app")
    assert Node(volume, TRIVET_SETTINGS="--user app on >word").users.find(b"app") is None
    assert Node(volume, TRIVET_SETTINGS="--user app on >other").users.log_in(b"app", b"other")
    assert Node(volume, TRIVET_SETTINGS="--user app on >other").users.log_in(b"app", b"other")


def test_a_changed_template_reaches_the_volume_but_an_unchanged_line_does_not(volume):
    template = volume.templates / "node.conf"
    template.write_text(template.read_text() + "hz 20\nmaxclients 500\nuser app on >first\n")
    node = Node(volume)
    node.run("CONFIG", "SET", "hz", "30", "maxclients", "600")
    node.rewrite()
    template.write_text(template.read_text().replace("hz 20", "hz 40").replace(">first", ">second"))
    node = Node(volume)
    assert (node.config.hz, node.config.maxclients) == (40, 600)
    assert [bool(node.users.log_in(b"app", word)) for word in (b"first", b"second")] == [False, True]


def test_a_password_in_the_command_protects_the_node(volume):
    Node(volume)
    assert accepted(Node(volume, "--requirepass", "old")) == {"old"}
    assert accepted(Node(volume, "--requirepass", "old", TRIVET_PASSWORD="$x#é")) == {"$x#é"}


def test_a_password_in_an_included_or_edited_file_protects_the_node(volume, tmp_path):
    Node(volume)
    for password in ("old", "--dashes"):
        (tmp_path / "own").write_text(f"requirepass {password}\n")
        assert accepted(Node(volume, "--include", str(tmp_path / "own"))) == {password}
    with (volume.directory / "node.conf").open("a") as file:
        file.write("requirepass old\n")
    assert accepted(Node(volume)) == {"old"}


def test_the_password_of_a_template_returns_when_the_variable_goes(volume):
    with (volume.templates / "node.conf").open("a") as file:
        file.write("user default on >old ~* +@all\n")
    assert [accepted(Node(volume, TRIVET_PASSWORD=each)) for each in ("", "--dashes", "")] == [
        {"old"},
        {"--dashes"},
        {"old"},
    ]


@pytest.mark.parametrize(("options", "user"), [((), "default"), (("--masteruser", "copy"), "copy")])
def test_the_login_follows_the_variable_unless_another_user_stays(volume, options, user):
    node = Node(volume, *options, TRIVET_PASSWORD="old")
    node.run("CONFIG", "SET", "masteruser", user)
    node.rewrite()
    assert Node(volume, TRIVET_PASSWORD="new").config.masterauth == "new"


def test_a_pattern_with_unusual_spaces_lasts(volume):
    node = Node(volume)
    node.run("ACL", "SETUSER", "app", "on", "~東京\u3000店\u00a0:*")
    assert Node(volume).users.lines() == node.users.lines()


def test_another_group_of_a_sentinel_keeps_its_password(volume):
    with (volume.templates / "sentinel.conf").open("a") as file:
        file.write("sentinel monitor trivet-cache 127.0.0.1 1 2\nsentinel auth-pass trivet-cache own\n")
    assert Sentinel(volume, TRIVET_PASSWORD="old").state.groups["trivet-cache"].settings.auth_pass == "own"


def test_a_cluster_node_with_the_users_own_file_keeps_it_and_its_secret(volume):
    (volume.directory / "node.conf").write_text(text := "cluster-enabled yes\ncluster-secret own\n")
    assert Node(volume, TRIVET_PASSWORD="old").config.cluster_secret == "own"
    assert (volume.directory / "node.conf").read_text() == text


def test_a_replica_with_its_own_user_keeps_its_password(volume):
    node = Node(volume, TRIVET_PASSWORD="old")
    node.run("CONFIG", "SET", "masteruser", "copy", "masterauth", "own")
    node.rewrite()
    assert [Node(volume, TRIVET_PASSWORD=each).config.masterauth for each in ("old", "new", "")] == ["own"] * 3


def test_a_node_with_its_own_acl_file_or_included_users_gets_no_other(volume, tmp_path):
    (tmp_path / "own").write_text("user app on >word\n")
    for option in ("--include", "--aclfile"):
        node = Node(volume, option, str(tmp_path / "own"))
        assert node.users.log_in(b"app", b"word")
        assert node.config.aclfile_auto_save == "aclfile"


def test_only_the_first_start_makes_a_replica(tmp_path):
    volume = Volume(tmp_path, ROOT / "deploy/proxy")
    node = Node(volume, TRIVET_REPLICA_OF="node-1 6379")
    assert node.config.replicaof is not None
    node.config.replicaof = None
    node.rewrite()
    assert Node(volume, TRIVET_REPLICA_OF="node-1 6379").config.replicaof is None


@pytest.mark.parametrize("file", ["{templates}/node.conf", "{directory}/node.conf"])
def test_only_its_own_variables_give_the_bus_a_secret(tmp_path, file):
    def start(name, **variables):
        volume = Volume(tmp_path / name)
        volume.directory.mkdir(exist_ok=True)
        arguments = volume.arguments("node", file.format(**vars(volume)), **variables)
        (volume.directory / "nodes.conf").touch()
        config = load_config(arguments, read_config_files)
        return config.cluster_secret, config.cluster_secret_required, config.cluster_secret_previous

    assert start("a")[0] == ""
    assert start("a", TRIVET_PASSWORD="p") == ("", True, "")
    assert start("a", TRIVET_PASSWORD="p", TRIVET_CLUSTER_SECRET="s") == ("s", True, "")
    assert start("a", TRIVET_PASSWORD="p", TRIVET_CLUSTER_SECRET_PREVIOUS="o") == ("p", True, "o")
    assert start("a", TRIVET_PASSWORD="p", TRIVET_CLUSTER_SECRET_REQUIRED="yes") == ("", True, "")
    assert start("a", TRIVET_PASSWORD="p", TRIVET_CLUSTER_SECRET_REQUIRED="no") == ("", False, "")
    assert start("b", TRIVET_PASSWORD="p") == start("b", TRIVET_PASSWORD="p") == ("", True, "")
    secrets = {"TRIVET_CLUSTER_SECRET": "s", "TRIVET_CLUSTER_SECRET_PREVIOUS": "p"}
    assert start("b", TRIVET_PASSWORD="p", **secrets) == ("s", True, "p")
    assert start("b", TRIVET_PASSWORD="p", TRIVET_SETTINGS="--cluster-secret own")[0] == "own"


@pytest.mark.parametrize("text", ["maxmemory 1mb", "--requirepass 'open"])
def test_a_variable_that_has_no_options_is_refused_and_changes_nothing(volume, text):
    with pytest.raises(SettingsError, match="TRIVET_SETTINGS"):
        Node(volume, TRIVET_SETTINGS=text)
    assert list(volume.directory.iterdir()) == []


def test_form_names_a_setting_that_the_nodes_refuse(volume, capsys):
    with volume.mounted(TRIVET_SETTINGS="--maxmemroy 1mb"):
        assert entry_point.main(["trivet-entrypoint", "form"]) == 2
    assert "maxmemroy" in capsys.readouterr().err


def test_a_full_disk_stops_only_a_start_with_other_settings(volume, monkeypatch):
    Node(volume, TRIVET_PASSWORD="old").rewrite()

    def refuse(*_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(entry_point.DISK, "replace_file", refuse)
    assert accepted(Node(volume, TRIVET_PASSWORD="old")) == {"old"}
    with pytest.raises(OSError, match="No space"):
        Node(volume, TRIVET_PASSWORD="new")


@pytest.mark.parametrize("variable", ["TRIVET_PASSWORD", "TRIVET_CLUSTER_SECRET"])
@pytest.mark.parametrize("end", ["", "\r"])
def test_a_container_warns_of_a_carriage_return(tmp_path, capsys, variable, end):
    with Volume(tmp_path).mounted(**{variable: f"secret{end}"}):
        assert entry_point.main(["trivet-entrypoint", "faults"]) == 2
    assert ("carriage return" in capsys.readouterr().err) == bool(end)


@pytest.mark.parametrize(
    ("text", "options", "is_protected"),
    [
        ("", [], False),
        ("protected-mode yes", [], True),
        ("include {other}", [], True),
        ("", ["--protected-mode yes"], True),
    ],
)
def test_redis_server_is_open_to_other_containers_unless_it_is_told_otherwise(tmp_path, text, options, is_protected):
    (tmp_path / "other").write_text("protected-mode yes")
    (tmp_path / "redis.conf").write_text(text.format(other=tmp_path / "other"))
    with Volume(tmp_path).mounted(VALKEY_EXTRA_FLAGS="--hz 20"):
        program, *arguments = entry_point.official_arguments("redis-server", [f"{tmp_path}/redis.conf", *options])
    config = load_config(arguments, read_config_files)
    assert (program, config.protected_mode, config.hz) == ("node", is_protected, 20)


@pytest.mark.parametrize(
    "command", ["redis-sentinel s.conf", "redis-server s.conf --sentinel", "valkey-server --sentinel s.conf"]
)
def test_each_spelling_starts_a_sentinel(tmp_path, command):
    name, *arguments = f"{command} --sentinel announce-ip a".split()
    with Volume(tmp_path).mounted():
        assert entry_point.official_arguments(name, arguments) == [
            "sentinel",
            "s.conf",
            "--sentinel",
            "announce-ip",
            "a",
        ]


def test_redis_server_demands_its_password_on_the_bus(tmp_path):
    with Volume(tmp_path).mounted(TRIVET_PASSWORD="word"):
        _, *arguments = entry_point.official_arguments("redis-server", ["--cluster-enabled", "yes"])
    config = load_config(arguments, read_config_files)
    assert (config.requirepass, config.cluster_secret_required) == ("word", True)


def test_a_configuration_in_a_pipe_is_left_for_the_server(tmp_path):
    """As in `redis-server <(echo ...)`. A pipe can be read only once."""
    reading, writing = os.pipe()
    with open(reading, "rb"):
        with open(writing, "w") as pipe:
            pipe.write("requirepass word\nprotected-mode yes\n")
        with Volume(tmp_path).mounted():
            _, *arguments = entry_point.official_arguments("redis-server", [f"/dev/fd/{reading}"])
        config = load_config(arguments, read_config_files)
    assert (config.requirepass, config.protected_mode) == ("word", True)


def test_a_sentinel_without_arguments_is_left_to_explain_its_usage(tmp_path):
    with Volume(tmp_path).mounted():
        assert entry_point.official_arguments("redis-sentinel", []) == ["sentinel"]


@pytest.mark.parametrize(
    ("argv", "given", "expected"),
    [
        *((f"trivet-entrypoint {each}", 0o022, 0o077) for each in ("node", "proxy", "up", "--save 1", "sh -c true")),
        ("valkey-server", 0o022, 0o077),
        ("valkey-server", 0o007, 0o007),
        ("trivet-entrypoint configure", 0o022, 0o022),
    ],
)
def test_only_the_owner_reads_the_files_of_a_server(tmp_path, monkeypatch, argv, given, expected):
    for name in ("_own_data", "_leave_root", "setthreadtitle"):
        monkeypatch.setattr(entry_point, name, lambda *_: None)
    # The status is the mask with which the program would begin.
    monkeypatch.setattr(entry_point.cli, "main", lambda _: os.umask(given))
    monkeypatch.setattr(entry_point, "_execute", lambda *_: sys.exit(os.umask(given)))
    before = os.umask(given)
    try:
        with Volume(tmp_path).mounted(PATH=os.defpath), pytest.raises(SystemExit) as ending:
            sys.exit(entry_point.main(argv.split()))
    finally:
        os.umask(before)
    assert ending.value.code == expected


def test_a_nameless_user_of_an_earlier_release_does_not_return_as_the_user_on(volume):
    (volume.directory / "node.conf").write_text('user "" on nopass ~* +@all\n')
    assert Node(volume).users.names() == [b"default"]
