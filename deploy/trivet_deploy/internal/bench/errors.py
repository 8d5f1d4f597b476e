"""The error of a measurement."""


class BenchError(Exception):
    """The measurement has failed. The message contains the reason."""
