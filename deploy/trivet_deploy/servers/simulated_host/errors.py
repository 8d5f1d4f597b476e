"""The errors of simulated system calls."""

import os


def os_error(number: int, path: object = None) -> OSError:
    """Return what Python raises if a system call fails with this number from `errno`."""
    return OSError(number, os.strerror(number), None if path is None else str(path))
