"""The drivers of a proxy. They reach the outside world only through a Host."""
