"""Likes of posts, written for a single Redis. docs/to-a-cluster.md moves this application to a cluster.

REDIS_URL=redis://127.0.0.1:6379 flask --app likes run
"""

import os

from flask import Flask, request
from redis import Redis

app = Flask(__name__)
redis = Redis.from_url(os.environ["REDIS_URL"], decode_responses=True)


def key(post: int, field: str) -> str:
    return f"post:{post}:{field}"


@app.put("/posts/<int:post>/fans/<user>")
def like(post: int, user: str) -> dict[str, int]:
    with redis.pipeline() as transaction:
        transaction.set(key(post, "latest"), user)
        transaction.sadd(key(post, "fans"), user)
        transaction.scard(key(post, "fans"))
        return {"likes": transaction.execute()[-1]}


@app.get("/latest")
def latest_fans() -> list[str | None]:
    return redis.mget([key(post, "latest") for post in request.args.getlist("post", int)])
