"""SessionStore."""

import time

import pytest

from tests.support.client_checks import eventually
from tests.support.lost_replies import LosingProxy
from tests.support.processes import HOST, wait_until
from trivet_client.sync import Client
from trivet_client.sync.recipes import SessionStore


@pytest.fixture
def blocking(server):
    with Client(HOST, server.port) as client:
        yield client


async def check_life_cycle(sessions):
    user = "}Zoë{"
    first, second, third = [await sessions.create(user, {"n": n}) for n in range(3)]
    guest = await sessions.create(None, [])
    assert await sessions.save(first, {"cart": [], "id": 2**60})
    rotated = await sessions.rotate(first)
    session = await sessions.get(rotated)
    assert (session.user, session.data, session.expires_in_s) == (user, {"cart": [], "id": 2**60}, 1800)
    assert await sessions.logout(second)
    assert await sessions.logout_all(user, keep=rotated) == 1
    assert await sessions.logout_all(user) == 1
    assert not await sessions.save(second, "late")
    assert await sessions.rotate(first) is None
    assert [await sessions.get(token) for token in (first, second, third, rotated)] == [None] * 4
    assert (await sessions.get(guest)).user is None


async def test_life_cycle(shell, store):
    await check_life_cycle(shell.SessionStore(store, b"}{\xff"))


@pytest.mark.shells("asyncio")
async def test_lost_replies_change_no_result(shell, server):
    with LosingProxy(server.port) as proxy:
        async with shell.Client(HOST, proxy.port) as client:
            await check_life_cycle(shell.SessionStore(client, "web"))
    assert len(proxy.lost) >= 12


def test_a_repeated_login_does_not_undo_a_logout(server, blocking):
    with LosingProxy(server.port) as proxy, Client(HOST, proxy.port) as client:
        proxy.meanwhile = lambda: SessionStore(blocking, "web").logout_all("ada")
        token = SessionStore(client, "web").create("ada")
    assert SessionStore(blocking, "web").get(token) is None


def test_use_restarts_the_idle_timeout_but_not_the_lifetime(blocking):
    sliding, absolute = SessionStore(blocking, "a", idle_timeout_s=60), SessionStore(blocking, "b", lifetime_s=60)
    one, other = sliding.create("ada"), absolute.create("ada")
    time.sleep(0.02)
    assert sliding.get(one, touch=False).expires_in_s < 59.99
    assert sliding.get(one).expires_in_s == 60
    assert absolute.get(absolute.rotate(other)).expires_in_s < 59.99


@pytest.mark.shells("trio")
@pytest.mark.parametrize("option", ["idle_timeout_s", "lifetime_s"])
async def test_a_session_expires_beside_a_longer_one(shell, server, option):
    async with shell.Client(HOST, server.port) as client:
        long, short = shell.SessionStore(client, "web"), shell.SessionStore(client, "web", **{option: 0.03})
        kept, token = await long.create("ada"), await short.create("ada")
        await eventually(lambda: short.get(token, touch=option == "lifetime_s"), None)
        assert await long.logout_all("ada", keep=kept) == 0
        assert await long.get(kept)


def test_ended_sessions_leave_no_data(blocking):
    SessionStore(blocking, "web", idle_timeout_s=0.01).create("bob")
    sessions = SessionStore(blocking, "web")
    sessions.logout(sessions.create("ada"))
    wait_until(lambda: not blocking.keys("*}"), 10, "the sessions are deleted")


def test_too_many_sessions_end_the_least_recently_used(blocking):
    sessions = SessionStore(blocking, "web", max_sessions=2)
    tokens = [sessions.create("ada"), sessions.create("ada")]
    time.sleep(0.002)
    sessions.get(tokens[0])
    tokens.append(sessions.create("ada"))
    assert [bool(sessions.get(token)) for token in tokens] == [True, False, True]


def test_only_the_whole_token_opens_a_session(blocking):
    sessions = SessionStore(blocking, "web")
    group, secret = (token := sessions.create("ada")).split(".")
    assert secret not in str([(key, blocking.hgetall(key)) for key in blocking.keys("*}")])
    for wrong in (None, "", group, "\udc80", f"{token}\n", f"{group}.{secret[::-1]}"):
        assert (sessions.get(wrong), sessions.rotate(wrong), sessions.logout(wrong)) == (None, None, False)
    assert SessionStore(blocking, "admin").get(token) is None
    with pytest.raises(TypeError, match="JSON"):
        sessions.save(token, object())
    assert sessions.get(token).user == "ada"


def test_reads_and_logouts_work_with_full_memory(blocking):
    sessions = SessionStore(blocking, "web")
    token = sessions.create("ada")
    blocking.config_set("maxmemory", 1)
    try:
        assert sessions.get(token)
        assert sessions.logout(token)
        assert sessions.logout_all("ada") == 0
    finally:
        blocking.config_set("maxmemory", 0)


@pytest.mark.parametrize("option", ["idle_timeout_s", "lifetime_s", "max_sessions", "replicas", "serializer"])
@pytest.mark.one_form
def test_bad_arguments(option):
    for value in (-1, float("nan"), "1"):
        with pytest.raises((TypeError, ValueError), match=option):
            SessionStore(Client(), "web", **{option: value})
