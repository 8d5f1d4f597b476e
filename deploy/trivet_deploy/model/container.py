"""The settings of a server in a container. They come from three places, and each setting has one home:

    given       the container's variables and command      win at each start
    saved       the server's files in the volume           win until the outside changes that setting
    template    the file of the image, or a mounted one    is the first saved file

CONFIG REWRITE, and a sentinel by itself, also save what was given. Such a copy must not outlive its variable: an old
password in the volumes would keep the sentinels from each other. So each start leaves a comment in the saved file, with
a digest of each setting that came from outside, and the next start drops the saved value wherever that has changed.
A file without the comment is from an earlier release, and loses only what is given now.

All functions take and return the texts of files. cli/container.py reads and writes them.
"""

import functools
import hashlib
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

import attrs

from trivet_wire.config_text import config_line, lines_of, option_lines, to_bytes, words_of

Variables = Mapping[str, str]
# Returns the main name of a setting that has several, such as `replicaof` for `slaveof`.
MainName = Callable[[str], str]

# The name under which the image's sentinels monitor.
GROUP: Final = "trivet"
USERS_FILE: Final = "/data/saved-users.acl"
_RECORD: Final = "# From outside at the last start: "
_DEFAULT_USER: Final = "user default"
_PLAIN_VARIABLES: Final = {
    "TRIVET_REPLICATION_MODE": "replication-mode",
    "TRIVET_HOST_ID": "host-id",
    "TRIVET_AVAILABILITY_ZONE": "availability-zone",
}
# The passwords with which a server logs in, and the settings that make them those of another user than `default`.
_LOGIN_USERS: Final = {"masterauth": "masteruser", "sentinel-pass": "sentinel-user", "auth-pass": "auth-user"}


class SettingsError(ValueError):
    """A variable has a value that cannot be used. The message names the variable."""


@attrs.frozen
class Start:
    """The further options of a server, and the new texts of its saved file and, if it has one, of USERS_FILE."""

    options: list[str]
    saved: str
    users: str | None = None


def further_options(variables: Variables, name: str = "TRIVET_SETTINGS") -> list[str]:
    """Return the words of a variable such as `--maxmemory 100mb --save ""`. Raises SettingsError."""
    words = words_of(variables.get(name, ""))
    if words is None:
        raise SettingsError(f"{name} has unbalanced quotes")
    if words and not words[0].startswith("--"):
        raise SettingsError(f"{name} must have options as for redis-server, such as: --maxmemory 100mb")
    return words


def node_lines(variables: Variables, options: Sequence[str], own: Iterable[str], *, requires_secret: bool) -> list[str]:
    """Return the lines that a node is given. `own` are those of a file whose secret comes before the variables."""
    lines = [*option_lines(further_options(variables)), *option_lines(options)]
    settings = {name: variables.get(variable, "") for variable, name in _PLAIN_VARIABLES.items()}
    settings |= dict.fromkeys(("requirepass", "masterauth"), variables.get("TRIVET_PASSWORD", ""))
    if (secret := bus_secret(variables)) and "cluster-secret" not in map(name_of, [*own, *lines]):
        required = variables.get("TRIVET_CLUSTER_SECRET_REQUIRED") or ("yes" if requires_secret else "no")
        settings |= {"cluster-secret": secret, "cluster-secret-required": required}
        settings["cluster-secret-previous"] = variables.get("TRIVET_CLUSTER_SECRET_PREVIOUS", "")
    return lines + [config_line(name, value) for name, value in settings.items() if value]


def bus_secret(variables: Variables) -> str:
    return variables.get("TRIVET_CLUSTER_SECRET") or variables.get("TRIVET_PASSWORD", "")


def as_options(lines: Iterable[str]) -> list[str]:
    return [f"--{line}" for line in lines]


def node_start(
    variables: Variables,
    options: Sequence[str],
    texts: tuple[str, str | None, str | None],
    main_name: MainName,
    *,
    requires_secret: bool,
) -> Start:
    """Return how a node starts that keeps its settings and users in its volume. Raises SettingsError.

    `texts` are the template, the saved file and USERS_FILE. A file that does not exist yet is None.
    """
    template, saved, users = _lines(texts[0]), _lines(texts[1] or ""), _lines(texts[2] or "")
    if texts[1] is None:
        # Only at the first start, because the sentinels decide afterwards.
        primary = variables.get("TRIVET_REPLICA_OF", "").split()
        saved = template + ([config_line("replicaof", *primary)] if primary else [])
    from_outside = recorded(saved) or {}
    saved_by_hand = [line for line in saved if name_of(line) not in from_outside]
    given = node_lines(variables, options, template + saved_by_hand, requires_secret=requires_secret)

    # A node refuses users in its configuration beside an ACL file, and an included file could have some.
    others = [line for line in (*template, *saved, *given) if words_of(line) != ["aclfile", USERS_FILE]]
    names = set(map(name_of, others))
    keeps_users = "aclfile" not in names and (texts[2] is not None or "include" not in names)
    if keeps_users:
        given += [config_line("aclfile", USERS_FILE), "aclfile-auto-save yes"]
        known = [config_line(*line.split()) for line in users if line.split()[:1] == ["user"]]
        saved += [line for line in known if name_of(line) not in set(map(name_of, saved))]
    saved, given = _merged(saved, template, given, lambda line: main_name(name_of(line)))
    if not keeps_users:
        return Start(as_options(given), _text(saved))
    by_name = {name_of(line): line for line in (*saved, *given) if _is_user(line)}
    # With an ACL file, a node takes the password from there alone.
    password = _password_in([*saved, *given])
    by_name.setdefault(_DEFAULT_USER, _with_password(f"{_DEFAULT_USER} on ~* &* +@all", password))
    return Start(
        as_options(line for line in given if not _is_user(line)),
        _text(line for line in saved if not _is_user(line)),
        _text(" ".join(map(_hashed, words_of(by_name[name]) or [])) for name in sorted(by_name)),
    )


def sentinel_start(variables: Variables, saved: str) -> Start:
    """Return how a sentinel starts from its saved file."""
    lines, given = _merged(_lines(saved), [], sentinel_lines(variables, logs_in=True), name_of)
    return Start(as_options(given), _text(lines))


def sentinel_lines(variables: Variables, *, logs_in: bool = False) -> list[str]:
    """Return the lines that a sentinel is given. Without `logs_in`, its file decides how it logs in at the others."""
    if not (password := variables.get("TRIVET_PASSWORD", "")):
        return []
    lines = [config_line("requirepass", password), config_line("sentinel", "auth-pass", GROUP, password)]
    return lines + ([config_line("sentinel", "sentinel-pass", password)] if logs_in else [])


@functools.cache
def name_of(line: str) -> str:
    """Return what a line sets: `maxmemory`, `user NAME`, or a sentinel's `auth-pass`. Empty for a comment."""
    first, *rest = words_of(line) or ["#"]
    if first.startswith("#"):
        return ""
    if first.lower() == "user" and rest:
        return f"user {rest[0]}"
    if first.lower() != "sentinel" or not rest:
        return first.lower()
    # The logins for other groups than the image's, and for their shards, are the operator's.
    is_foreign = len(rest) > 2 and rest[1].partition("-")[0] != GROUP
    return "" if is_foreign else rest[0].lower()


def _merged(
    saved: list[str], template: list[str], given: list[str], name: Callable[[str], str]
) -> tuple[list[str], list[str]]:
    """Return the new saved lines, and those of `given` that apply."""
    saved_names = set(map(name, saved))
    # The password of the container is that of `default`, and would not let another user log in.
    personal = {password for password, user in _LOGIN_USERS.items() if {password, user} <= saved_names}
    given = [line for line in given if name(line) not in personal or _LOGIN_USERS[name(line)] in map(name, given)]
    now = {each: _digest(lines) for each, lines in _by_name([*template, *given], name).items()}
    before = recorded(saved)
    changed = set() if before is None else {each for each in (*now, *before) if now.get(each) != before.get(each)}
    replaced = (changed - personal) | set(map(name, given))

    fresh = {each: lines for each, lines in _by_name(template, name).items() if each in replaced}
    lines: list[str] = []
    for line in saved:
        if name(line) in replaced:
            lines += fresh.pop(name(line), [])
        elif not line.startswith(_RECORD):
            lines.append(line)
    lines += [line for each in fresh.values() for line in each]

    # The saved user `default` overrides `requirepass`. It may have a second password while the operator changes it.
    password = _password_in([*template, *given])
    for index, line in enumerate(lines):
        if name(line) == _DEFAULT_USER and "requirepass" in replaced:
            rules = set(map(_hashed, words_of(line) or []))
            if "requirepass" in changed or (password and _hashed(f">{password}") not in rules):
                lines[index] = _with_password(line, password)
    return [_RECORD + json.dumps(now, sort_keys=True), *lines], given


def recorded(saved: Iterable[str]) -> dict[str, str] | None:
    """Return the digests of the last start. None without them, also if an edit has damaged them."""
    try:
        return dict(json.loads(next(line for line in saved if line.startswith(_RECORD)).removeprefix(_RECORD)))
    except (StopIteration, TypeError, ValueError):
        return None


def _by_name(lines: Iterable[str], name: Callable[[str], str]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for line in filter(name, lines):
        found.setdefault(name(line), []).append(line)
    return found


def _digest(lines: Sequence[str]) -> str:
    return hashlib.sha256(json.dumps(list(map(words_of, lines))).encode()).hexdigest()[:8]


def _password_in(lines: Iterable[str]) -> str:
    found = [words_of(line) or [] for line in lines if name_of(line) == "requirepass"]
    return "".join(found[-1][1:2]) if found else ""


def _with_password(user: str, password: str) -> str:
    """Return the line of a user who has only this password, or needs none."""
    rules = [rule for rule in words_of(user) or [] if rule.lower() != "nopass" and rule[:1] not in tuple("><#!")]
    return config_line(*rules, _hashed(f">{password}") if password else "nopass")


def _hashed(rule: str) -> str:
    """Return a rule of a user without a password in plain text, which can have spaces. An ACL file has no quotes."""
    sign = {">": "#", "<": "!"}.get(rule[:1])
    return sign + hashlib.sha256(to_bytes(rule[1:])).hexdigest() if sign else rule


def _is_user(line: str) -> bool:
    return name_of(line).startswith("user ")


def _lines(text: str) -> list[str]:
    return lines_of(text.rstrip("\r\n")) if text else []


def _text(lines: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in lines)
