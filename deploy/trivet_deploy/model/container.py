"""The settings of a server in a container. They come from three places, and each setting has one home:

    given       the container's variables and command      win at each start, but a password only if it has changed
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
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

import attrs

from trivet_deploy.model.info import ASYNC
from trivet_wire.acl.users import password_hash
from trivet_wire.config_text import config_line, lines_of, option_lines, to_bytes, to_text, words_of

Variables = Mapping[str, str]
# Returns lines with those of the included files in their places.
Expand = Callable[[list[str]], list[str]]

# The name under which the image's sentinels monitor.
GROUP: Final = "trivet"
USERS_FILE: Final = "/data/saved-users.acl"
# The servers of `faults` last as long as this script. Tools wait for its line, which is that of Redis.
FAULTS_SCRIPT: Final = 'trap "exit 0" TERM INT; echo "Ready to accept connections"; sleep infinity & wait'
_LAST_START: Final = "# From outside at the last start: "
# Among those digests, that of `requirepass`, wherever it was set.
_IN_EFFECT: Final = "password in effect"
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
class NodeFiles:
    """The texts of the template, the saved file and USERS_FILE. None stands for a file that does not exist yet."""

    template: str
    saved: str | None
    users: str | None
    expand: Expand
    # Returns the main name of a setting that has several, such as `replicaof` for `slaveof`.
    main_name: Callable[[str], str]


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


def node_lines(variables: Variables, options: Sequence[str], own: Iterable[str]) -> list[str]:
    """Return the lines that a node is given. `own` are those of a file whose bus secret comes before the variables."""
    lines = [*option_lines(further_options(variables)), *option_lines(options)]
    settings = {name: variables.get(variable, "") for variable, name in _PLAIN_VARIABLES.items()}
    settings |= dict.fromkeys(("requirepass", "masterauth"), password := variables.get("TRIVET_PASSWORD", ""))
    if "cluster-secret" not in map(name_of, [*own, *lines]):
        previous = variables.get("TRIVET_CLUSTER_SECRET_PREVIOUS", "")
        # The previous secret alone would be the only one, which the next round of restarts could not prove.
        settings["cluster-secret"] = variables.get("TRIVET_CLUSTER_SECRET") or (password if previous else "")
        if settings["cluster-secret"] or password:
            settings["cluster-secret-required"] = variables.get("TRIVET_CLUSTER_SECRET_REQUIRED") or "yes"
            settings["cluster-secret-previous"] = previous
    return lines + [config_line(name, value) for name, value in settings.items() if value]


def mode_defaults(variables: Variables, own: Iterable[str]) -> list[str]:
    """Return the line that goes with TRIVET_REPLICATION_MODE=async, unless the user's `own` lines name the setting."""
    is_async = variables.get("TRIVET_REPLICATION_MODE", "").lower() == ASYNC
    return ["appendfsync everysec"] if is_async and "appendfsync" not in map(name_of, own) else []


def as_options(lines: Iterable[str]) -> list[str]:
    return [f"--{line}" for line in lines]


def node_start(variables: Variables, options: Sequence[str], files: NodeFiles) -> Start:
    """Return how a node starts that keeps its settings and users in its volume. Raises SettingsError."""
    template, saved = _lines(files.template), _lines(files.saved or "")
    own = template if "appendfsync" in (last_start(saved) or {}) else template + saved
    template += mode_defaults(variables, files.expand(own))
    if files.saved is None:
        # Only at the first start, because the sentinels decide afterwards.
        primary = variables.get("TRIVET_REPLICA_OF", "").split()
        saved = template + ([config_line("replicaof", *primary)] if primary else [])
    given = node_lines(variables, options, files.expand(template))
    if password := variables.get("TRIVET_PASSWORD"):
        # Before 0.12, the password was also the secret of the bus. A copy would part this node from the others.
        saved = [line for line in saved if line in template or words_of(line) != ["cluster-secret", password]]

    # A node refuses users in its configuration beside an ACL file, and those of an included file cannot move.
    lines = [line for line in (*template, *saved, *given) if words_of(line) != ["aclfile", USERS_FILE]]
    included = files.expand([line for line in lines if name_of(line) == "include"])
    keeps_users = "aclfile" not in map(name_of, lines + included) and (
        files.users is not None or not any(map(_is_user, included))
    )
    if keeps_users:
        given += [config_line("aclfile", USERS_FILE), "aclfile-auto-save yes"]
        # Only the spaces of ASCII separate the words of an ACL file.
        users = [to_bytes(line).split() for line in _lines(files.users or "")]
        known = [config_line(*map(to_text, words)) for words in users if words[:1] == [b"user"]]
        in_file = set(map(name_of, saved))
        saved += [line for line in known if name_of(line) not in in_file]
    saved, given = _merged(saved, template, given, lambda line: files.main_name(name_of(line)), files.expand)
    if not keeps_users:
        return Start(as_options(given), _text(saved))
    by_name = {name_of(line): line for line in (*saved, *given) if _is_user(line)}
    # Before 0.10, a user's name could be empty. In an ACL file, the first rule would become the name.
    by_name.pop("user ", None)
    # With an ACL file, a node takes the password from there alone.
    password = _value_in(files.expand(saved + given), "requirepass")
    by_name.setdefault(_DEFAULT_USER, _with_password(f"{_DEFAULT_USER} on ~* &* +@all", password))
    return Start(
        as_options(line for line in given if not _is_user(line)),
        _text(line for line in saved if not _is_user(line)),
        _text(" ".join(map(_hashed, words_of(by_name[name]) or [])) for name in sorted(by_name)),
    )


def sentinel_start(variables: Variables, saved: str) -> Start:
    """Return how a sentinel starts from its saved file."""
    lines, given = _merged(_lines(saved), [], sentinel_lines(variables, logs_in=True), name_of, list)
    if {"protected-mode", "include"}.isdisjoint(map(name_of, lines)):
        # As for the image's nodes, the published ports decide who gets in. Files from before 0.11 lack this line.
        lines.append("protected-mode no")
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
    is_foreign = len(rest) > 2 and not re.fullmatch(f"{GROUP}(-[0-9a-f]{{8}})?", rest[1])
    return "" if is_foreign else rest[0].lower()


def _merged(
    saved: list[str], template: list[str], given: list[str], name: Callable[[str], str], expand: Expand
) -> tuple[list[str], list[str]]:
    """Return the new saved lines, and those of `given` that apply."""
    now = {each: digest(lines) for each, lines in _by_name(template + given, name).items()}
    before = last_start(saved)
    changed = set() if before is None else {each for each in (*now, *before) if now.get(each) != before.get(each)}
    is_outdated = before is not None and "requirepass" not in changed and _is_revoked(given, saved)
    if is_outdated:
        # The operator has changed the password of the running server, and not yet that of the container.
        newer = {each for each in ("requirepass", *_LOGIN_USERS) if each not in changed and _value_in(saved, each)}
        given = [line for line in given if name(line) not in newer]
    if before is not None and _value_in(given, "aclfile") == USERS_FILE:
        # That file has each later change of these users, also their deletion.
        given = [line for line in given if not _is_user(line) or name(line) in changed]
    replaced = changed | set(map(name, given))
    for login, user in _LOGIN_USERS.items():
        # The container's password is that of `default`, and would not let another saved user log in.
        if user not in replaced and _value_in(saved, user) not in ("", "default") and _value_in(saved, login):
            password = _value_in(given, "requirepass")
            given = [line for line in given if name(line) != login or _value_in([line], login) != password]
            replaced = (replaced - {login}) | set(map(name, given))

    originals = _by_name(template, name)
    fresh = {each: lines for each, lines in originals.items() if each in replaced}
    lines: list[str] = []
    for line in saved:
        if name(line) in replaced:
            lines += fresh.pop(name(line), [])
        elif not line.startswith(_LAST_START):
            lines.append(line)
    lines += [line for each in fresh.values() for line in each]

    # The saved user `default` overrides `requirepass`, so it must follow each new value of that setting. Otherwise it
    # stays, because it has a second password while the operator changes the first.
    password = _value_in(expand(lines + given), "requirepass")
    now[_IN_EFFECT] = digest([config_line(password)])
    is_new = "requirepass" in replaced or (before or now).get(_IN_EFFECT) != now[_IN_EFFECT]
    for index, line in enumerate(lines):
        is_reset = name(line) == _DEFAULT_USER and is_new and not is_outdated
        if is_reset and ("requirepass" in changed or (password and not _accepts(line, password))):
            original = [] if password else originals.get(_DEFAULT_USER, [])
            lines[index] = original[-1] if original else _with_password(line, password)
    return [_LAST_START + json.dumps(now, sort_keys=True), *lines], given


def _is_revoked(given: list[str], saved: list[str]) -> bool:
    """Return whether the `saved` lines have replaced the password that is `given`."""
    if not (password := _value_in(given, "requirepass")):
        return False
    users = [line for line in saved if name_of(line) == _DEFAULT_USER]
    return not _accepts(users[-1], password) if users else _value_in(saved, "requirepass") not in ("", password)


def _accepts(user: str, password: str) -> bool:
    return _hashed(f">{password}") in map(_hashed, words_of(user) or [])


def last_start(saved: Iterable[str]) -> dict[str, str] | None:
    """Return the digests of the last start. None without them, also if an edit has damaged them."""
    try:
        return dict(json.loads(next(line for line in saved if line.startswith(_LAST_START)).removeprefix(_LAST_START)))
    except (StopIteration, TypeError, ValueError):
        return None


def _by_name(lines: Iterable[str], name: Callable[[str], str]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for line in filter(name, lines):
        found.setdefault(name(line), []).append(line)
    return found


def digest(lines: Sequence[str]) -> str:
    return hashlib.sha256(json.dumps(list(map(words_of, lines))).encode()).hexdigest()[:8]


def _value_in(lines: Iterable[str], name: str) -> str:
    """Return the last word that a setting has in these lines, or an empty text."""
    found = [words_of(line) or [""] for line in lines if name_of(line) == name]
    return found[-1][-1] if found else ""


def is_foreign_cluster_file(text: str) -> bool:
    """Return whether a saved file is the user's own. Before 0.9, the image's files saved none for a cluster's node."""
    return last_start(_lines(text)) is None and _value_in(_lines(text), "cluster-enabled").lower() == "yes"


def _with_password(user: str, password: str) -> str:
    """Return the line of a user who has only this password, or needs none."""
    rules = [rule for rule in words_of(user) or [] if rule.lower() != "nopass" and rule[:1] not in tuple("><#!")]
    return config_line(*rules, _hashed(f">{password}") if password else "nopass")


def _hashed(rule: str) -> str:
    """Return a rule of a user without a password in plain text, which can have spaces. An ACL file has no quotes."""
    sign = {">": "#", "<": "!"}.get(rule[:1])
    return sign + password_hash(to_bytes(rule[1:])).decode() if sign else rule


def _is_user(line: str) -> bool:
    return name_of(line).startswith("user ")


def _lines(text: str) -> list[str]:
    return lines_of(text.rstrip("\r\n")) if text else []


def _text(lines: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in lines)
