"""The procedures of docs/operation.md, backup.md and security.md, under writes and after a failover and a rebalance."""
