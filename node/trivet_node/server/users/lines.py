"""Users as text, in the form in which servers send and save them, and the changes of that text."""

import contextlib
import hashlib
import string
from collections.abc import Callable, Iterable, Sequence
from urllib.parse import quote_from_bytes, unquote_to_bytes

from trivet_wire.acl.selector import RuleError
from trivet_wire.acl.users import User, Users

# The rules of each user by its name, as in ACL LIST. Both are quoted as in a URL, because they can have any bytes.
Lines = dict[str, str]
# Returns the users after a change. It is applied again if another change is decided first.
Edit = Callable[[Lines], Lines]

_PLAIN = " " + string.punctuation.replace("%", "")


def quoted(text: bytes) -> str:
    return quote_from_bytes(text, _PLAIN)


def lines_of(users: Users) -> Lines:
    return dict(quoted(line).split(" ", 2)[1:] for line in users.lines())


def load(users: Users, name: str, rules: str) -> User:
    """Create or replace one user. Raises RuleError."""
    return users.load(unquote_to_bytes(name), unquote_to_bytes(rules).split(b" "))


def packed(lines: Lines) -> tuple[str, ...]:
    return tuple(f"{name} {rules}" for name, rules in sorted(lines.items()))


def size_of(lines: Lines) -> int:
    """Return the bytes that count for the limit of shared users."""
    return sum(map(len, packed(lines)))


def unpacked(texts: Iterable[str]) -> Lines:
    return {name: rules for name, _, rules in (text.partition(" ") for text in texts)}


def digest(texts: Iterable[str]) -> str:
    return hashlib.sha256("\n".join(texts).encode(errors="replace")).hexdigest()[:32]


def with_rules(like: Users, name: bytes, rules: Sequence[bytes]) -> Edit:
    """Return the edit of ACL SETUSER. It changes nothing if the rules no longer fit the user."""

    def edit(lines: Lines) -> Lines:
        scratch, key = Users(like.catalog, allow_channels=like.allow_channels), quoted(name)
        with contextlib.suppress(RuleError):
            if key in lines:
                load(scratch, key, lines[key])
            user = scratch.change(name, rules)
            # A program that sends the command to each node would add its selector once for each.
            user.selectors[1:] = {User(name, [one]).describe(): one for one in user.selectors[1:]}.values()
            return lines | {key: quoted(user.describe())}
        return lines

    return edit


def patch(changed: Lines, removed: Iterable[str] = ()) -> Edit:
    names = set(removed)
    return lambda lines: {name: rules for name, rules in (lines | changed).items() if name not in names}


def differing(before: Lines, after: Lines) -> set[str]:
    return {name for name in before.keys() | after.keys() if before.get(name) != after.get(name)}
