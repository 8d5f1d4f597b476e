"""Lines in the configuration files of Redis 8 and Valkey 9 that load modules, or that only their versions know."""

import pytest

from trivet_node.config.loading import ConfigError, load_config
from trivet_node.config.rewriting import rewrite


def load(text):
    return load_config(["/etc/redis.conf"], lambda path: [text])


@pytest.mark.parametrize(
    "name", ["rejson.so", "redisearch.so", "redisearch.Linux-x86_64.2.10.20.so", "libjson.so", "libsearch.so"]
)
def test_the_modules_for_json_and_search_are_accepted(name):
    text = f"loadmodule ./modules/{name} TIMEOUT 100\n"
    config = load(text)
    assert config.warnings == [
        f"WARNING: options without effect here: loadmodule {name} (JSON and search are built in)"
    ]
    assert rewrite(text, config).startswith(text)


@pytest.mark.parametrize("path", ["/lib/redisbloom.so", "/rejson.so/auth.so", "jsonauth.so", "search"])
def test_other_modules_stop_the_start(path):
    with pytest.raises(ConfigError, match=f"Remove this line if no client needs {path.rpartition('/')[2]}"):
        load(f"loadmodule {path}")


@pytest.mark.parametrize("line", ["loadmodule", "search-timeuot 5"])
def test_mistakes_stop_the_start(line):
    with pytest.raises(ConfigError, match="Bad directive"):
        load(line)


def test_newer_options_have_no_effect():
    lines = ["search-workers 4", "hash-min-template-entries 4", "repl-compression lz4", "rdbcompression lz4"]
    config = load("\n".join(lines))
    assert all(line.split()[0] in config.warnings[0] for line in lines)
    assert config.rdbcompression
