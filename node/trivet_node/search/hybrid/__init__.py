"""FT.HYBRID: a query of text and a query of vectors each rank documents, and the two rankings are fused into one.

syntax.py       the command's arguments
request.py      runs both queries on each shard, and fuses the rankings where the parts meet

The fused rows then pass through the steps of FT.AGGREGATE. The rules are those of RediSearch in Redis 8.4.
"""
