"""The command that compiles an installation. tests/installation runs it with pip and uv."""

import shlex

import pytest

from trivet_node.system import installation
from trivet_node.system.installation import compile_command

GIT = {"vcs": "git", "commit_id": "abc123", "requested_revision": "main"}


@pytest.mark.parametrize(
    ("origin", "source"),
    [
        ({"url": "file:///home/a%20b/%24%28x%29", "dir_info": {}}, "/home/a b/$(x)"),
        ({"url": "file:///trivet.tar.gz", "archive_info": {}}, "/trivet.tar.gz"),
        ({"url": "https://example.invalid/t", "vcs_info": GIT}, "trivet @ git+https://example.invalid/t@abc123"),
        ({"url": "file:///all", "dir_info": {}, "subdirectory": "t"}, "trivet @ file:///all#subdirectory=t"),
        ({"url": "file:///trivet-1-py3-none-any.whl", "archive_info": {}}, "FOLDER_WITH_TRIVETS_SOURCE"),
        ({}, "FOLDER_WITH_TRIVETS_SOURCE"),
    ],
)
def test_the_same_source_is_installed_again(origin, source):
    words = shlex.split(compile_command(origin, "pip", "/my env/python"))
    assert (words[:2], words[-1]) == (["TRIVET_COMPILED=1", "/my env/python"], source)


def test_an_editable_installation_gets_a_second_environment():
    command = compile_command({"url": "file:///a%20b", "dir_info": {"editable": True}}, "pip", "python")
    assert command == "make -C '/a b' compiled && . '/a b/.venv-compiled/bin/activate'"


def test_the_metadata_of_a_build_in_the_current_directory_is_ignored(tmp_path, monkeypatch):
    monkeypatch.setattr(installation, "IS_COMPILED", False)
    files = {
        "site/trivet-1.dist-info/INSTALLER": "pip",
        "site/trivet-1.dist-info/METADATA": "Name: trivet",
        "site/trivet-1.dist-info/direct_url.json": '{"url": "file:///clone", "dir_info": {"editable": true}}',
        "clone/trivet.egg-info/PKG-INFO": "Name: trivet",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    for folder in ("site", "clone"):
        monkeypatch.syspath_prepend(tmp_path / folder)
    assert "make -C /clone compiled" in installation.interpreted_notice()
