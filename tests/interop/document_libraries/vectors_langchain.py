"""The vector store and the chat history of langchain-redis, on the server that REDIS_URL names."""

import os

from langchain_core.embeddings import DeterministicFakeEmbedding
from langchain_redis import RedisChatMessageHistory, RedisVectorStore
from redisvl.query.filter import Tag

URL = os.environ["REDIS_URL"]
TEXTS = ["green tea", "black tea", "dark coffee"]

schema = [{"name": "kind", "type": "tag"}]
store = RedisVectorStore(DeterministicFakeEmbedding(size=8), index_name="drinks", redis_url=URL, metadata_schema=schema)
keys = store.add_texts(TEXTS, [{"kind": text.split()[1]} for text in TEXTS])
assert [store.similarity_search(text, k=1)[0].page_content for text in TEXTS] == TEXTS
assert [each.page_content for each in store.similarity_search("green tea", filter=Tag("kind") == "coffee")] == TEXTS[2:]
assert len(store.max_marginal_relevance_search("green tea", k=2)) == 2
store.delete(keys[:1])
assert {each.page_content for each in store.similarity_search("green tea")} == set(TEXTS[1:])

history = RedisChatMessageHistory("ada-1", redis_url=URL)
history.add_user_message("Tea?")
history.add_ai_message("Yes, please.")
assert [message.content for message in history.messages] == ["Tea?", "Yes, please."]
history.clear()
assert history.messages == []
