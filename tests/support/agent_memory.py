"""The memory of an agent, written with our client and with redis-py, and a conversation that checks each answer."""

import json
import random
import time

import redis
from redis.backoff import ConstantBackoff
from redis.commands.search import field
from redis.commands.search.index_definition import IndexDefinition, IndexType
from redis.commands.search.query import Query
from redis.retry import Retry

from trivet_client import ConnectionLost, ServerError, sync
from trivet_client.search import TagField, TextField, VectorField, escape_tag, escape_words, pack_vector
from trivet_deploy import LocalCluster, LocalSentinels

USERS = ("ada@example.org", "bob o'neill")
NEAREST = "(@user:{%s})=>[KNN 2 @vector $vector AS distance]"


def our_client(servers, **options):
    if isinstance(servers, LocalSentinels):
        return sync.SentinelClient(servers.sentinels).client(servers.service_name, retry_timeout_s=120, **options)
    kind = sync.ClusterClient if isinstance(servers, LocalCluster) else sync.Client
    return kind.from_url(servers.url, retry_timeout_s=120, **options)


class WithOurClient:
    def __init__(self, servers):
        # A single server has no receipts.
        retry_lost = "auto" if isinstance(servers, LocalCluster | LocalSentinels) else "safe"
        self.client = our_client(servers, decode_responses=True, retry_lost=retry_lost)

    def create(self):
        fields = TagField("$.user", "user"), TextField("$.text", "text"), VectorField("$.at", "vector", **_VECTOR)
        try:
            self.client.ft_create("memory", *fields, on="JSON", prefix="note:")
        except ConnectionLost:
            self.create()
        except ServerError as error:
            assert "already exists" in str(error)

    def remember(self, key, note):
        self.client.json_set(key, "$", note)

    def forget(self, key):
        self.client.with_options(retry_lost="always").json_del(key)

    def recall(self, query, **options):
        result = self.client.ft_search("memory", query, count=100, **options)
        return [(each.key, each.value) for each in result.documents]

    def nearest(self, user, vector):
        return self.recall(NEAREST % escape_tag(user), params={"vector": vector}, sort_by="distance")


class WithRedisPy:
    def __init__(self, servers):
        retry = Retry(ConstantBackoff(0.1), 600)
        if isinstance(servers, LocalSentinels):
            self.client = redis.Sentinel(servers.sentinels).master_for(servers.service_name, retry=retry)
        else:
            kind = redis.RedisCluster if isinstance(servers, LocalCluster) else redis.Redis
            self.client = kind.from_url(servers.url, retry=retry)
        self.index = self.client.ft("memory")

    def create(self):
        attributes = {"TYPE": "FLOAT32", "DIM": 2, "DISTANCE_METRIC": "L2"}
        fields = [field.TagField("$.user", as_name="user"), field.TextField("$.text", as_name="text")]
        fields.append(field.VectorField("$.at", "FLAT", attributes, as_name="vector"))
        definition = IndexDefinition(prefix=["note:"], index_type=IndexType.JSON)
        try:
            _patiently(lambda: self.index.create_index(fields, definition=definition))
        except redis.ResponseError as error:
            assert "already exists" in str(error)

    def remember(self, key, note):
        _patiently(lambda: self.client.json().set(key, "$", note))

    def forget(self, key):
        _patiently(lambda: self.client.json().delete(key))

    def recall(self, query, params=None, sort_by=None):
        request = Query(query).paging(0, 100).dialect(2)
        result = _patiently(lambda: self.index.search(request.sort_by(sort_by) if sort_by else request, params))
        return [(each.id, json.loads(each.json)) for each in result.docs]

    def nearest(self, user, vector):
        return self.recall(NEAREST % escape_tag(user), {"vector": pack_vector(vector)}, "distance")


MEMORIES = {"trivet_client": WithOurClient, "redis-py": WithRedisPy}
_VECTOR = {"dimensions": 2, "metric": "L2"}
# redis-py does not always repeat a command after these. The memory can repeat all of its commands.
_PASSING_ERRORS = (redis.exceptions.ClusterDownError, redis.exceptions.TryAgainError, redis.ConnectionError)


def _patiently(call):
    for _ in range(600):
        try:
            return call()
        except _PASSING_ERRORS:
            time.sleep(0.1)
    return call()


def converse(memory, notes, turns, rng=random):
    """Change notes, and search after each change. `notes` has what the memory must know, by key."""
    for _ in range(turns):
        key, user = f"note:{rng.randrange(8)}", rng.choice(USERS)
        if key in notes and rng.random() < 0.3:
            memory.forget(key)
            del notes[key]
        else:
            text = f"{user} likes {rng.choice(('green tea', 'coffee', 'tea-cakes'))}!"
            notes[key] = {"user": user, "text": text, "at": [rng.randrange(10**6), 1]}
            memory.remember(key, notes[key])
        check_answers(memory, notes, user)


def check_answers(memory, notes, user):
    own = {key: note for key, note in notes.items() if note["user"] == user}
    found = memory.recall(f"@user:{{{escape_tag(user)}}} @text:{escape_words('Tea?')}")
    assert sorted(found) == sorted((key, note) for key, note in own.items() if "tea" in note["text"])
    assert memory.nearest(user, [0, 1]) == sorted(own.items(), key=lambda pair: pair[1]["at"])[:2]
