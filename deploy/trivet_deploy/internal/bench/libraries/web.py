"""What web applications ask of a server in each request: rate limits, cached queries and sessions."""

import importlib
import itertools
from collections.abc import Callable, Iterator
from typing import Any, Final

from trivet_client.sync import Client
from trivet_client.sync.recipes import Cache, Lock, SessionStore, TokenBucket, WorkQueue
from trivet_deploy.internal.bench.libraries.loads import Work, expect
from trivet_deploy.network import LOOPBACK

_USERS: Final = 20
_LIMIT: Final = 20
_READS_FOR_EACH_WRITE: Final = 10


def _requests(request: Callable[[int], None]) -> Work:
    """Return work that calls `request` with 0, 1, 2 and so on, through all rounds."""
    numbers = itertools.count()

    def work(count: int) -> None:
        for number in itertools.islice(numbers, count):
            request(number)

    return work


def rate_limits(port: int) -> Iterator[Work]:
    """A request is one hit. The three strategies take turns, and each user's last hit exceeds the limit."""
    limits = importlib.import_module("limits")
    storage = limits.storage.storage_from_string(f"redis://{LOOPBACK}:{port}")
    names = ("fixed-window", "moving-window", "sliding-window-counter")
    limiters = [limits.strategies.STRATEGIES[name](storage) for name in names]
    limit = limits.RateLimitItemPerDay(_LIMIT)

    def request(number: int) -> None:
        turn, strategy = divmod(number, len(names))
        user, hits = divmod(turn, _LIMIT + 1)
        expect(f"hit {hits + 1}", limiters[strategy].hit(limit, names[strategy], str(user)), hits < _LIMIT)

    yield _requests(request)


def _set_up_django(**settings: object) -> None:
    importlib.import_module("django.conf").settings.configure(SECRET_KEY="bench", **settings)
    importlib.import_module("django").setup()


def cached_queries(port: int) -> Iterator[Work]:
    """A request reads a user from the cache. Each tenth request changes a user first, which invalidates the entry."""
    _set_up_django(
        INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "cacheops"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
        CACHEOPS_REDIS=f"redis://{LOOPBACK}:{port}/1",
        CACHEOPS={"auth.user": {"ops": "all", "timeout": 3600}},
    )
    importlib.import_module("django.core.management").call_command("migrate", verbosity=0)
    manager = importlib.import_module("django.contrib.auth.models").User.objects
    users = [manager.create(username=f"user{number}", email="ada@example.com") for number in range(_USERS)]
    for user in users:
        manager.get(pk=user.pk)
    hits: list[bool] = []
    cache_read = importlib.import_module("cacheops.signals").cache_read
    cache_read.connect(lambda hit, **_: hits.append(hit), weak=False)

    def request(number: int) -> None:
        user = users[number % _USERS]
        is_changed = number % _READS_FOR_EACH_WRITE == 0
        if is_changed:
            user.last_name = str(number)
            user.save()
        expect("the user's name", manager.get(pk=user.pk).last_name, user.last_name)
        expect("whether the cache had the user", hits.pop(), not is_changed)

    yield _requests(request)


def sessions(port: int, keeps_connection: bool = True) -> Iterator[Work]:
    """A request passes Django's middleware, which loads the session from Django's Redis cache and saves it."""
    backend = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"redis://{LOOPBACK}:{port}/1"}
    _set_up_django(CACHES={"default": backend}, SESSION_ENGINE="django.contrib.sessions.backends.cache")
    http = importlib.import_module("django.http")
    pool = importlib.import_module("django.core.cache").cache._cache.get_client(write=True).connection_pool

    def count_visit(request: Any) -> Any:
        request.session["visits"] = request.session.get("visits", 0) + 1
        request.session["cart"] = [{"item": 1041, "name": "Green tea", "count": 2}]
        return http.HttpResponse(str(request.session["visits"]))

    handle = importlib.import_module("django.contrib.sessions.middleware").SessionMiddleware(count_visit)
    cookies: dict[int, dict[str, str]] = {}

    def request(number: int) -> None:
        visits, user = divmod(number, _USERS)
        incoming = http.HttpRequest()
        incoming.COOKIES = cookies.get(user, {})
        response = handle(incoming)
        cookies[user] = {name: cookie.value for name, cookie in response.cookies.items()}
        expect("the visits in the session", int(response.content), visits + 1)
        if not keeps_connection:
            pool.disconnect()

    yield _requests(request)


def sessions_on_new_connections(port: int) -> Iterator[Work]:
    """As under ASGI, where Django makes a new cache object, and so a new connection, for each request."""
    return sessions(port, keeps_connection=False)


def recipes(port: int) -> Iterator[Work]:
    """A request hits a rate limit, reads a session and a cached value, and runs a queued job under a lock."""
    with Client.from_url(f"redis://{LOOPBACK}:{port}") as client:
        limit = TokenBucket(client, "requests", limit=1_000_000, period_s=60)
        store = SessionStore(client, "web", idle_timeout_s=1800, lifetime_s=86400)
        tokens = [store.create(str(user), {"cart": [user]}) for user in range(_USERS)]
        prices = Cache(client, "prices", ttl_s=3600)
        lock = Lock(client, "stock")
        orders = WorkQueue(client, "orders")

        def request(number: int) -> None:
            user = number % _USERS
            expect("whether the hit is allowed", limit.hit(str(user)).allowed, True)
            session = store.get(tokens[user])
            expect("the session", session and session.data, {"cart": [user]})
            expect("the cached value", prices.get_or_load(str(user), lambda: number), user)
            orders.enqueue(str(number))
            with lock:
                job = orders.take()
                assert job is not None
                expect("the job", int(job.data), number)
                orders.ack(job)

        yield _requests(request)
