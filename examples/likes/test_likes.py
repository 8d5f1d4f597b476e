"""These tests need a server at $REDIS_URL: `trivet run -- pytest`."""

from likes import app


def test_a_user_likes_a_post_once():
    browser = app.test_client()
    counts = [browser.put(f"/posts/1/fans/{user}").json["likes"] for user in ("ada", "bob", "ada")]
    assert counts == [1, 2, 2]


def test_the_front_page_shows_the_latest_fans():
    browser = app.test_client()
    browser.put("/posts/2/fans/ada")
    browser.put("/posts/3/fans/bob")
    assert browser.get("/latest?post=2&post=3&post=4").json == ["ada", "bob", None]
