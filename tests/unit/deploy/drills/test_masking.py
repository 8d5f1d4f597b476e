"""Which parts of probes are secrets."""

from base64 import b64encode, urlsafe_b64encode
from urllib.parse import quote
from uuid import UUID

import pytest

from trivet_deploy.drills.application.masking import masked, secrets_in, without_secrets
from trivet_deploy.drills.application.probe import named_pages


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ('"GET /a?page=2&api_key=x&q=tea HTTP/1.1"', '"GET /a?page=2&api_key=***&q=tea HTTP/1.1"'),
        ("/b?author=tolkien&keyword=hobbit&design=a", "/b?author=tolkien&keyword=hobbit&design=a"),
        ("/b?apikey=a&authCode=b&PHPSESSID=c&passwd=d", "/b?apikey=***&authCode=***&PHPSESSID=***&passwd=***"),
        ("ab http://shop/?t=0123456789abcdefgh#top", "ab http://shop/?t=***#top"),
        ("/search?q=a-long-phrase-without-digits&page=10", "/search?q=a-long-phrase-without-digits&page=10"),
    ],
)
def test_only_the_secrets_of_a_query_are_hidden(text, shown):
    assert masked(text, []) == shown


def test_a_secret_is_hidden_in_each_form_in_which_the_application_uses_it():
    headers = [("Cookie", "sid=s%3AsessionIdOfAda.signatureOfTheId"), ("Accept-Language", "en-GB,en")]
    secrets = secrets_in(
        headers, ["/a?token=open%20sesame&city=London"], ['{"password": "hunter22", "item": "coffee"}']
    )
    text = "sesssessionIdOfAda open sesame hunter22 London coffee en-GB,en"
    assert masked(text, secrets) == "sess*** *** *** London coffee en-GB,en"


SESSION = "3f2b8c1e-9a4d-4e6f-b7c0-5d1a2e3f4b6c"


@pytest.mark.parametrize(
    "cookie",
    [
        b64encode(SESSION.encode()).decode(),
        quote(b64encode(f'"{SESSION}"?'.encode())) + "--0123456789abcdef",
        f"{SESSION}--0123456789abcdef",
        "eyJhbGciOiJIUzI1NiJ9." + urlsafe_b64encode(f'{{"sid":"{SESSION}"}}'.encode()).decode().rstrip("=") + ".abc",
        urlsafe_b64encode(b"1798646400|" + urlsafe_b64encode(b"\x0c\x00" + SESSION.encode()) + b"|\xff").decode(),
        urlsafe_b64encode(UUID(SESSION).bytes).decode().rstrip("="),
        SESSION.encode().hex(),
    ],
)
def test_the_id_inside_an_encoded_cookie_is_hidden(cookie):
    key = f"spring:session:{SESSION}"
    assert masked(key, secrets_in([("Cookie", f"SESSION={cookie}")], [], [])) == "spring:session:***"
    assert without_secrets({key: 1}, [], [f"SESSION={cookie}"]) == {"spring:session:***1": 1}


def test_pages_that_differ_only_in_what_is_hidden_have_different_names():
    pages = named_pages(["/a?key=1", "/a?key=2", "POST /b x=1", "POST /b x=2", "/a?key=1"], [])
    assert [name for name, _ in pages.values()] == ["/a?key=***", "/a?key=*** (2)", "POST /b", "POST /b (2)"]


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        ('Token token="opensesame", realm="orders"', "orders:***"),
        (f"Basic {b64encode(b'opensesame:').decode()}", "orders:***"),
        (f"Basic {b64encode(b'orders:opensesame').decode()}", "orders:***"),
        ("Basic no-base64", "orders:opensesame"),
    ],
)
def test_the_secret_inside_a_header_is_hidden(value, shown):
    assert masked("orders:opensesame", secrets_in([("Authorization", value)], ["/?keyword=orders"], [])) == shown
