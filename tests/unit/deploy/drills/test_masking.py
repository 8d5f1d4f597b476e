"""Which parts of probes are secrets."""

from base64 import b64encode

import pytest

from trivet_deploy.drills.application.masking import masked, secrets_in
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
