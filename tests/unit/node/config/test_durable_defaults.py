"""A node keeps what it acknowledges, unless its configuration says how to store the data."""

import pytest

from trivet_node.config.loading import load_config
from trivet_node.config.rewriting import rewrite
from trivet_node.config.settings import Config


def load(text: str, *options: str) -> Config:
    return load_config(["/etc/node.conf", *options], lambda path: ["save 9 9" if "saves" in path else text])


@pytest.mark.parametrize(
    ("text", "options", "has_file"),
    [
        ("", [], True),
        ("replication-mode sync", [], True),
        ("save 60 1\nappendonly yes", [], True),
        ("appendonly no", [], False),
        ("save 60 1", [], False),
        ("include saves.conf", [], False),
        ("", ["--save", ""], False),
    ],
)
def test_the_append_only_file_is_on_unless_the_storage_is_chosen(text, options, has_file):
    config = load(text, *options)
    assert (config.appendonly, config.appendfsync) == (has_file, "always")


@pytest.mark.parametrize("text", ["", "save 60 1\n", "appendonly yes\n", "appendonly no\n", "include saves.conf\n"])
@pytest.mark.parametrize("appendonly", [True, False])
@pytest.mark.parametrize("save", [Config().save, (), ((5, 5),)])
def test_a_rewritten_file_keeps_what_was_chosen(text, appendonly, save):
    config = load(text)
    config.appendonly, config.save, config.appendfsync = appendonly, save, "everysec"
    again = load(rewrite(text, config))
    assert (again.appendonly, again.save, again.appendfsync) == (appendonly, save, "everysec")
