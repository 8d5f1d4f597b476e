"""The vector store of llama-index, on the server that REDIS_URL names."""

import os

from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores import VectorStoreQuery
from llama_index.vector_stores.redis import RedisVectorStore

# The default schema has this size.
DIMENSIONS = 1536


def vector(*first):
    return [*first, *[0.0] * (DIMENSIONS - len(first))]


def node(name, source, embedding):
    relationships = {NodeRelationship.SOURCE: RelatedNodeInfo(node_id=source)}
    return TextNode(id_=name, text=name, embedding=embedding, relationships=relationships)


def nearest(*first):
    return [each.text for each in store.query(VectorStoreQuery(vector(*first), similarity_top_k=2)).nodes]


store = RedisVectorStore(redis_url=os.environ["REDIS_URL"], overwrite=True)
store.add([node("green", "tea-1", vector(1.0)), node("black", "tea-1", vector(1.0, 1.0))])
store.add([node("dark", "coffee-1", vector(0.0, 1.0))])
assert nearest(1.0, 0.1) == ["green", "black"]
store.delete("tea-1")
assert nearest(1.0, 0.1) == ["dark"]
store.delete_index()
assert not store.index_exists()
