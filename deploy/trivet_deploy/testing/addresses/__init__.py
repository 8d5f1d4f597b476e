"""Leads the connections for fixed addresses to servers of the test. `pytest --trivet-at` uses it.

redirection     replaces the functions with which a process connects
native          does the same for valkey-glide, which connects from Rust
inherited/      its sitecustomize.py does that in each Python that the process starts
"""

from trivet_deploy.testing.addresses.redirection import redirected

__all__ = ["redirected"]
