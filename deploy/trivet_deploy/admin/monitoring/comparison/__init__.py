"""`trivet cluster check --data`: compares the data of each replica with its primary's, while clients write.

Where both nodes have SCANDIGESTS, that command finds most keys equal. The other keys are read with ordinary commands,
so the comparison also works on Redis and Valkey, and without DEBUG.

walk            goes through all replicas, databases and keys
pieces          divides a value into pieces that are quick to read
pair            decides whether a key or a piece is equal on a primary and its replica
"""
