"""The image's defaults: who gets in, and what a node keeps."""

import sys

import pytest

from tests.support.contained_servers import Node, Sentinel
from tests.support.entry_point import Volume
from trivet_deploy.cli import container as entry_point
from trivet_node.config.loading import load_config
from trivet_node.system.config_files import read_config_files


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


def test_a_password_in_a_file_that_nobody_reads_is_refused(tmp_path, monkeypatch, capsys):
    assert executed(tmp_path, monkeypatch, "up", REDIS_PASSWORD_FILE="/run/secrets/redis") == 2
    assert "set TRIVET_PASSWORD" in capsys.readouterr().err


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
