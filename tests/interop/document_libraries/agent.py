"""A LangGraph agent with its saver and its store. For each line of input it takes one turn, and prints its memory."""

import json
import operator
import sys
from typing import Annotated, TypedDict

import redis
from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore

TOPICS = ("tea", "chess", "rain")


class State(TypedDict):
    heard: Annotated[list, operator.add]
    recalled: str


def embed(texts):
    return [[0.01 + text.count(topic) for topic in TOPICS] for text in texts]


def remember(state, *, store):
    store.put(("users", "ada"), f"note-{len(state['heard'])}", {"text": state["heard"][-1]})


def recall(state, *, store):
    return {"recalled": store.search(("users", "ada"), query="chess", limit=1)[0].value["text"]}


client = redis.Redis.from_url(sys.argv[1])
saver = RedisSaver(redis_client=client, ttl={"default_ttl": 60})
store = RedisStore(client, index={"dims": len(TOPICS), "embed": embed, "fields": ["text"]})
saver.setup()
store.setup()
graph = StateGraph(State).add_sequence([remember, recall]).add_edge(START, "remember")
agent = graph.compile(checkpointer=saver, store=store)
thread = {"configurable": {"thread_id": "ada@example.org/1"}}

for line in sys.stdin:
    memory = agent.invoke({"heard": [line.strip()]}, thread)
    memory["steps"] = [each.metadata["step"] for each in agent.get_state_history(thread)]
    memory["notes"] = len(store.search(("users",), limit=100))
    sys.stdout.write(json.dumps(memory) + "\n")
    sys.stdout.flush()
