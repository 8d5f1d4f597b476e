"""Counts the calls of librt's generator, which cannot have a subclass."""

from librt.random import Random


def count_draws(used: Random, seed: int) -> int:
    """Return how often random() was called since `used` got this seed. No other method may have been called."""
    following, twin = used.random(), Random(seed)
    return next(count for count in range(10_000_000) if twin.random() == following)
