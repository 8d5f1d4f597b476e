"""Users in files: a line `user NAME RULES` for each user, in an ACL file or a configuration file. (Redis: acl.c.)"""

from collections.abc import Callable, Sequence

from trivet_wire.acl.selector import UNKNOWN_COMMAND, RuleError, is_valid_name
from trivet_wire.acl.users import DEFAULT, User, Users
from trivet_wire.config_text import config_line, file_text, is_utf8, lines_of, to_bytes, to_text

_NOTHING_CHANGED = "WARNING: ACL errors detected, no change to the previously active ACL rules was performed"


def load(users: Users, path: str, read: Callable[[], bytes]) -> list[User]:
    """Replace all users by those of an ACL file. Return the removed ones, as Users.replace() does.

    Raises RuleError if `read` raises OSError, or with all problems in the file. Then nothing has changed.
    `path` is only for the error's text.
    """
    try:
        text = file_text(read(), path)
    except OSError as error:
        raise RuleError(f"Error loading ACLs, opening file '{path}': {error.strerror}") from error
    fresh = Users(users.catalog, allow_channels=users.allow_channels)
    found: set[bytes] = set()
    problems = ""
    for number, line in enumerate(lines_of(text), start=1):
        words = to_bytes(line).split()
        if words and not words[0].startswith(b"#"):
            problems += _load_line(fresh, found, f"{path}:{number}", words)
    if problems:
        raise RuleError(problems + _NOTHING_CHANGED)
    return users.replace(fresh)


def _load_line(users: Users, found: set[bytes], place: str, words: list[bytes]) -> str:
    """Load one line. Return the problem with it, or an empty text."""
    if words[0] != b"user" or len(words) < 2:
        return f"{place} should start with user keyword followed by the username. "
    name = words[1]
    if not is_valid_name(name):
        return f"'{place}: username '{to_text(name)}' contains invalid characters. "
    if name in found:
        return f"WARNING: Duplicate user '{to_text(name)}' found on line {place.rpartition(':')[2]}. "
    found.add(name)
    if any(word.startswith(b">") and not is_utf8(to_text(word)) for word in words):
        # No client that sends UTF-8 could log in. A saved file has only hashes.
        return f"{place}: the password is not text in UTF-8: save the file as UTF-8, or give the password's hash. "
    try:
        users.load(name, words[2:])
    except RuleError as error:
        operation = f"Error in applying operation '{to_text(error.rule)}': " if str(error) == UNKNOWN_COMMAND else ""
        return f"{place}: {operation}{error}. "
    return ""


def render(users: Users) -> bytes:
    return b"".join(line + b"\n" for line in users.lines())


def user_lines(users: Users, password: str, included: Sequence[str] = ()) -> list[str]:
    """Return the lines `user NAME RULES` for the configuration file.

    There is none for `default` if it only has the `password` of requirepass, or none. Each user that an `included`
    file defines has one, which overrides that. If the user is deleted, it would return, so its line turns it off.
    """
    initial = Users(users.catalog)
    initial.set_password(to_bytes(password))
    is_initial = initial.default.describe() == users.default.describe()
    return [
        config_line(*to_text(line).split(" "))
        for name, line in zip(users.names(), users.lines(), strict=True)
        if name != DEFAULT or not is_initial or "default" in included
    ] + [config_line("user", name, "off") for name in dict.fromkeys(included) if users.find(to_bytes(name)) is None]
