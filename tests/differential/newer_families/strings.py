"""Conditions of SET, and DELEX, DIGEST and MSETEX."""

from typing import Final

from xxhash import xxh3_64_hexdigest

from tests.differential.harness.generator import Arguments, Form, Generator, form


def common_value(gen: Generator) -> bytes:
    """Return one of a few values, so that conditions often hold."""
    return gen.random.choice((b"a", b"a", b"12", b"", b"GET", b"\x00\xff" * 200))


def _condition(gen: Generator) -> list[bytes]:
    if gen.random.random() < 0.5:
        return [gen.option(b"IFEQ", b"IFNE"), common_value(gen)]
    digest = xxh3_64_hexdigest(common_value(gen)).encode()
    return [gen.option(b"IFDEQ", b"IFDNE"), gen.random.choice((digest, digest, digest.upper(), digest[1:], b"z" * 16))]


def _set(gen: Generator) -> Arguments:
    others = [gen.timed(b"KEEPTTL"), [b"KEEPTTL"], [gen.option(b"NX", b"XX")], _condition(gen)]
    options = [_condition(gen), *gen.random.sample(others, gen.random.choice((0, 1, 1, 2)))]
    gen.random.shuffle(options)
    # Only Redis 8.10 also refuses NX and XX after a condition: see test_late_refusals.py.
    options.sort(key=lambda option: option[0][:2].upper() not in (b"NX", b"XX"))
    return (b"SET", gen.key(), common_value(gen), *[word for option in options for word in option])


def _set_and_get(gen: Generator) -> Arguments:
    # With GET and an invalid digest, Redis 8.8 sends two replies.
    return (b"SET", gen.key(), common_value(gen), gen.option(b"IFEQ", b"IFNE"), common_value(gen), b"GET")


def _delex(gen: Generator) -> Arguments:
    return (b"DELEX", gen.key(), *(_condition(gen) if gen.random.random() < 0.85 else []))


def _msetex(gen: Generator) -> Arguments:
    keys = gen.some_keys()
    arguments = [b"MSETEX", b"%d" % len(keys), *[word for key in keys for word in (key, common_value(gen))]]
    for _ in range(gen.random.choice((0, 1, 1, 2, 3))):
        arguments += gen.timed(b"KEEPTTL", b"NX", b"XX")
    return tuple(arguments)


def _key_flags(gen: Generator) -> Arguments:
    request = gen.random.choice((_set, _set_and_get, _delex, _msetex))(gen)
    return (b"COMMAND", b"GETKEYSANDFLAGS", *[word.partition(b"\x00")[0] for word in request])


SERVERS: Final = ["redis-8"]
VALUES: Final[list[Form]] = [
    *[form(b"SET", Generator.key, common_value)] * 3,
    *[form(name, Generator.key, common_value) for name in (b"APPEND", b"RPUSH")],
    form(b"GET", Generator.key),
]
SETUP: Final[list[Form]] = [*VALUES, _key_flags]
FORMS: Final[list[Form]] = [_set, _set, _set, _set_and_get, _delex, _delex, _msetex, form(b"DIGEST", Generator.key)]
