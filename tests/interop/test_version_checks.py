"""Libraries that choose their commands by the server's version, on a node with default settings.

test_clients.py has the client-side caching of redis-py.
"""

import subprocess
import sys

import pytest
from huey import RedisHuey

from tests.support.processes import HOST, start_trivet_node, wait_until

pytestmark = pytest.mark.long

_MODEL = """
import sys
import redis
from redis_om import Field, HashModel

class Login(HashModel, index=True):
    user: str
    token: str = Field(expire=1000)
    code: str

    class Meta:
        database = redis.Redis(sys.argv[1], int(sys.argv[2]), decode_responses=True)

login = Login(user="ada", token="t", code="c").save()
login.expire_field("code", 1)
print(login.key())
"""


def test_huey_puts_a_value_with_a_time_to_live(tmp_path):
    with start_trivet_node(tmp_path) as node:
        huey = RedisHuey("jobs", host=HOST, port=node.port)
        assert huey.put_if_empty("kept", 1, ttl=1000)
        assert not huey.put_if_empty("kept", 2, ttl=1000)
        assert huey.put_if_empty("lock", 1, ttl=1)
        wait_until(lambda: huey.put_if_empty("lock", 2, ttl=1000), 20, "the first value expires")
        assert [huey.get("kept"), huey.get("lock")] == [1, 2]
        huey.storage.close()


@pytest.mark.release
@pytest.mark.timeout(600)
def test_redis_om_lets_fields_expire(tmp_path):
    install = [sys.executable, "-m", "pip", "install", "-q", "--target", "library", "redis-om==1.2.0"]
    subprocess.run(install, cwd=tmp_path, check=True)
    with start_trivet_node(tmp_path) as node:
        command = [sys.executable, "-c", _MODEL, HOST, str(node.port)]
        key = subprocess.check_output(command, cwd=tmp_path / "library").strip()
        wait_until(lambda: node.call("HGET", key, "code") is None, 20, "the field expires")
        user_ttl, token_ttl = node.call("HTTL", key, "FIELDS", 2, "user", "token")
        assert user_ttl == -1
        assert 0 < token_ttl <= 1000
