"""The image's defaults: who gets in, and what a node keeps."""

import json
import sys

import click
import pytest

from tests.support.contained_servers import Node, Sentinel
from tests.support.entry_point import Volume
from trivet_deploy.cli import connecting
from trivet_deploy.cli import container as entry_point
from trivet_node.config.loading import load_config
from trivet_node.system.config_files import read_config_files

NO_OPTIONS = dict.fromkeys(("user", "password", "tls", "cacert", "cert", "key"))


@pytest.fixture
def volume(tmp_path):
    return Volume(tmp_path)


@pytest.mark.parametrize("variable", ["REDIS_PASSWORD", "VALKEY_PASSWORD"])
@pytest.mark.parametrize(
    ("options", "others", "password"),
    [([], {}, "word"), (["--requirepass", "own"], {}, "own"), ([], {"TRIVET_PASSWORD": "ours"}, "ours")],
)
def test_the_password_variables_of_other_images_count(tmp_path, variable, options, others, password):
    with Volume(tmp_path).mounted(**{variable: "word"}, **others):
        _, *arguments = entry_point.official_arguments("redis-server", options)
    assert load_config(arguments, read_config_files).requirepass == password


def executed(tmp_path, monkeypatch, *command, **variables):
    """Return the status of the entry point, or the words of the program that replaces it."""
    monkeypatch.setattr(entry_point, "_execute", lambda *words: sys.exit(list(words)))
    monkeypatch.setattr(entry_point, "_keep_files_private", lambda: None)
    with Volume(tmp_path).mounted(**variables), pytest.raises(SystemExit) as end:
        sys.exit(entry_point.main(["trivet-entrypoint", *command]))
    return end.value.code


def test_the_one_container_takes_the_password_of_other_images(tmp_path, monkeypatch):
    words = executed(tmp_path, monkeypatch, "up", VALKEY_PASSWORD="word")
    assert words[words.index("--password") + 1] == "word"


@pytest.mark.parametrize("variable", ["TRIVET_PASSWORD_FILE", "REDIS_PASSWORD_FILE", "VALKEY_PASSWORD_FILE"])
@pytest.mark.parametrize("text", ["two wörds ", "two wörds \n", "two wörds \r\n", "\ufefftwo wörds \r\n\r\n"])
def test_servers_and_tools_read_the_password_from_a_file(tmp_path, monkeypatch, variable, text):
    (tmp_path / "secret").write_bytes(text.encode())
    variables = {variable: str(tmp_path / "secret")}
    words = executed(tmp_path, monkeypatch, "up", **variables)
    assert words[words.index("--password") + 1] == "two wörds "
    monkeypatch.setattr(connecting, "PASSWORD_VARIABLES", ("REDISCLI_AUTH", variable.removesuffix("_FILE")))
    with Volume(tmp_path).mounted(**variables):
        assert connecting.client_options(**NO_OPTIONS).password == "two wörds "


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (None, "cannot read"),
        (b"\r\n", "is empty"),
        (b"sesame\nmore\n", "one line"),
        ("sesame".encode("utf-16"), "UTF-8"),
    ],
)
def test_an_unusable_file_of_the_password_is_refused(tmp_path, monkeypatch, capsys, content, reason):
    if content is not None:
        (tmp_path / "secret").write_bytes(content)
    variables = {"TRIVET_PASSWORD_FILE": str(tmp_path / "secret")}
    assert executed(tmp_path, monkeypatch, "up", **variables) == 2
    message = capsys.readouterr().err
    assert ("TRIVET_PASSWORD_FILE" in message, reason in message, "sesame" in message) == (True, True, False)
    with Volume(tmp_path).mounted(**variables), pytest.raises(click.UsageError, match=reason):
        connecting.client_options(**NO_OPTIONS)


def test_the_one_container_keeps_a_replaced_password_until_its_variable_changes(tmp_path, monkeypatch):
    def start(variable, stored):
        if stored is not None:
            (tmp_path / "cluster").mkdir(exist_ok=True)
            (tmp_path / "cluster/cluster.json").write_text(json.dumps({"plan": {"options": {"password": stored}}}))
        words = executed(tmp_path, monkeypatch, "up", TRIVET_PASSWORD=variable)
        return words[words.index("--password") + 1] if "--password" in words else stored

    assert start("old", None) == "old"
    assert start("old", "new") == start("old", "new") == "new"
    # The first of these starts has failed.
    assert start("third", "new") == start("third", "new") == "third"


def test_ports_that_are_published_for_other_machines_need_a_password_or_a_choice(tmp_path, monkeypatch, capsys):
    assert executed(tmp_path, monkeypatch, "form", TRIVET_BIND="0.0.0.0") == 2
    assert "they need TRIVET_PASSWORD" in capsys.readouterr().err
    for choice in ({"TRIVET_PASSWORD": "x"}, {"TRIVET_SETTINGS": "--protected-mode no"}, {"TRIVET_BIND": "127.0.0.1"}):
        assert executed(tmp_path, monkeypatch, "form", **{"TRIVET_BIND": "0.0.0.0", **choice}) == ["trivet", "form"]


def test_a_sentinel_in_a_volume_of_an_earlier_release_admits_other_containers(volume):
    (volume.directory / "sentinel.conf").write_text("sentinel monitor trivet 127.0.0.1 6379 2\n")
    assert "protected-mode no" in Sentinel(volume).path.read_text()


def test_redis_server_keeps_each_write_by_default(tmp_path):
    with Volume(tmp_path).mounted():
        config = load_config(entry_point.official_arguments("redis-server", [])[1:], read_config_files)
    assert (config.appendonly, config.appendfsync) == (True, "always")


def test_the_asynchronous_mode_brings_everysec_for_as_long_as_it_is_chosen(volume):
    for mode, appendfsync in (("", "always"), ("async", "everysec"), ("async", "everysec"), ("", "always")):
        node = Node(volume, TRIVET_REPLICATION_MODE=mode)
        assert node.config.appendfsync == appendfsync
        node.rewrite()


def test_the_asynchronous_mode_keeps_a_chosen_appendfsync(volume):
    Node(volume)
    with (volume.directory / "node.conf").open("a") as saved:
        saved.write("appendfsync always\n")
    for _ in range(2):
        assert Node(volume, TRIVET_REPLICATION_MODE="async").config.appendfsync == "always"
    assert Node(volume, TRIVET_REPLICATION_MODE="async", TRIVET_SETTINGS="--appendfsync no").config.appendfsync == "no"
