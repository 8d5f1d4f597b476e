"""Checks that what the releases offered still works: see docs/releases.md."""
