"""The FT commands: indexes over hashes and JSON documents. server/search/ does their work."""
