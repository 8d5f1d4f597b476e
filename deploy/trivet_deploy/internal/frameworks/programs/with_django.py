"""Sessions of Django in its own Redis backend.

A job is a request that adds its number to the session. It has run if the next request finds the number there. Every
tenth request gets a new session key, as at a login.
"""

from types import SimpleNamespace
from typing import Any, Final

import django
from django.conf import settings
from django.contrib.sessions.backends import cache
from django.contrib.sessions.middleware import SessionMiddleware
from django.http import HttpRequest, HttpResponse

from trivet_deploy.internal.frameworks.ledger import Entry, note
from trivet_deploy.internal.frameworks.programs import servers

_REQUESTS_PER_LOGIN: Final = 10

_cache: dict[str, Any] = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": servers.URL}
if not servers.URL:
    _pools = SimpleNamespace(from_url=lambda *_, **__: servers.through_sentinels().connection_pool)
    _cache["OPTIONS"] = {"pool_class": _pools}
settings.configure(SECRET_KEY="drill", CACHES={"default": _cache}, SESSION_ENGINE=__name__)
django.setup()
# Those of the browser.
_cookies: dict[str, str] = {}


class SessionStore(cache.SessionStore):  # type: ignore[misc]
    """Django's store in the cache, except that a failed read raises its error.

    Django takes that error for a missing session, and deletes the cookie. The drill would then miss the error, and
    count a number as lost although the server has it.
    """

    def load(self) -> Any:
        data = self._cache.get(self.cache_key)
        if data is None:
            self._session_key = None
        return data or {}


def _add(request: Any) -> Any:
    request.session["numbers"] = [*request.session.get("numbers", []), request.number]
    if request.number % _REQUESTS_PER_LOGIN == 0:
        request.session.cycle_key()
    return HttpResponse()


def _take(request: Any) -> Any:
    response = HttpResponse()
    response.numbers = request.session.pop("numbers", [])
    return response


def _visit(view: Any, number: int) -> Any:
    request = HttpRequest()
    request.COOKIES, request.number = dict(_cookies), number
    response = SessionMiddleware(view)(request)
    _cookies.update({name: cookie.value for name, cookie in response.cookies.items()})
    return response


def send(number: int) -> None:
    _visit(_add, number)
    for found in _visit(_take, number).numbers:
        note(Entry.RAN, found)
