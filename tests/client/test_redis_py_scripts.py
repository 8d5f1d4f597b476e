"""The classes for redis-py refuse the scripts that would give a wrong result without an error."""

import pytest
import redis

from tests.support.processes import HOST
from tests.support.redis_py_classes import connect  # noqa: F401

# ruff: noqa: F811
pytestmark = pytest.mark.long

COUNT = "return #redis.call('keys', 'lock:*')"
ENQUEUE = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('RPUSH', KEYS[2], KEYS[1])"


@pytest.fixture
def url(shared_cluster):
    cluster = shared_cluster("trivet")
    for port in cluster.primary_ports():
        cluster.call(port, "FLUSHALL")
    return f"redis://{HOST}:{cluster.ports[0]}"


def test_a_script_without_keys_does_not_pass_off_one_shard_as_all(connect, url, trivet_server):
    r = connect(url)
    sha = r.script_load(f"{COUNT} -- loaded")
    script = r.register_script(f"{COUNT} -- registered")
    for run in (lambda: r.eval(COUNT, 0), lambda: r.evalsha(sha, 0), script.__call__):
        with pytest.raises(redis.ResponseError, match="its KEYS would reach only one shard"):
            run()
    assert connect(trivet_server.url).eval(COUNT, 0) == 0
    # A key chooses the shard.
    r.set("{t}a", 1)
    assert r.eval("return redis.call('keys', KEYS[1])", 1, "{t}*") == [b"{t}a"]


@pytest.mark.parametrize("options", [{}, {"key_prefix": "app:"}])
@pytest.mark.parametrize("write", [("EVAL", COUNT, 0), ("MSET", "job", 1, "other job", 2)])
def test_a_pipeline_announces_no_job_after_a_write_that_the_client_refuses(connect, url, options, write):
    r = connect(url, **options)
    pipeline = r.pipeline(transaction=False).execute_command(*write).rpush("queue", "job")
    refused, push = pipeline.execute(raise_on_error=False)
    assert isinstance(refused, redis.ResponseError)
    assert f"an earlier {write[0]} has been refused" in str(push)
    assert r.llen("queue") == 0


@pytest.mark.parametrize(
    ("script", "keys", "text"),
    [
        (COUNT, [], "its KEYS would ignore the prefix"),
        ('return redis.pcall("FLUSHDB")', [], "its FLUSHDB would ignore the prefix"),
        ("return redis.call('SET', ARGV[1], 'KEYS')", [], "its SET would ignore the prefix"),
        (ENQUEUE, ["job", "queue"], "its RPUSH takes one of KEYS as a value"),
        ("return tostring(redis.call('zadd', KEYS[1], math.max(1, 2), KEYS[ 2 ]))", ["a", "b"], "its ZADD takes"),
        ("return redis.call('publish', KEYS[1], 'done')", ["job"], "its PUBLISH takes"),
    ],
)
def test_a_script_that_a_prefix_would_break_is_refused(connect, url, script, keys, text):
    r = connect(url, key_prefix="{app}:")
    with pytest.raises(redis.ResponseError, match=text):
        r.eval(script, len(keys), *keys, "value")
    with pytest.raises(redis.ResponseError, match=text):
        r.pipeline().set("other", 1).eval(script, len(keys), *keys, "value").execute()
    assert connect(url).keys() == []


def test_other_scripts_run(connect, url):
    assert connect(url).eval(ENQUEUE, 2, "{t}job", "{t}queue", "value") == 1
    r = connect(url, key_prefix="{app}:")
    script = f"""
        -- {ENQUEUE}
        --[=[
        {ENQUEUE} ]=]
        local text = "{ENQUEUE}"
        redis.call('SET', KEYS[1], 'KEYS[2]')
        redis.call('RENAME', KEYS[1], KEYS[2])
        redis.call('SET', KEYS[1], redis.call('GET', KEYS[2]))
        return redis.call('MGET', KEYS[1], KEYS[2])
    """
    assert r.eval(script, 2, "a", "b") == [b"KEYS[2]", b"KEYS[2]"]
    assert r.eval("return #redis.call('TIME')", 0) == 2
    with pytest.raises(redis.ResponseError, match="compiling"):
        r.eval(")) redis.call('", 0)
