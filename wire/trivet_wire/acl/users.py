"""Users: their names, passwords and selectors, and the rules of ACL SETUSER that change them.

A server has one `Users`. The user `default` always exists, and new connections belong to it. User objects stay the same
as long as the user exists, so that connections can refer to them.
"""

import hashlib
import hmac
import re
from collections.abc import Iterable, Sequence
from typing import Final

import attrs

from trivet_wire.acl.categories import CommandCatalog
from trivet_wire.acl.rules import command_rules
from trivet_wire.acl.selector import AccessRequest, Denial, RuleError, Selector, is_valid_name
from trivet_wire.config_text import to_text
from trivet_wire.quoting import quoted, split_words

DEFAULT: Final = b"default"
_DEFAULT_RULES: Final = (b"+@all", b"~*", b"&*", b"on", b"nopass")
_HASH_DIGITS: Final = 64
_BAD_HASH: Final = "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
_NO_SUCH_PASSWORD: Final = "The password you are trying to remove from the user does not exist"
BAD_USER_NAME: Final = "Usernames can't contain spaces or null characters"
# A selector as describe() writes it, and the rule `~*` before the further patterns of such a list.
_SAVED_SELECTOR: Final = re.compile(
    rb"(?<= \()(?:[~%]\S* )*(?:&\*|resetchannels)(?: &\S*)* [+-]@all(?: [+-]\S*)*(?=\)(?: \(|$))"
)
_SAVED_STAR: Final = re.compile(rb"(?:(?<= )|(?<= \())~\*(?=(?: [~%]\S*)+ (?:&\*|resetchannels) )")


@attrs.define(eq=False)
class User:
    """One user. `passwords` are SHA-256 hashes in hexadecimal digits. The first selector is the user's own.

    `sanitizes` is the rule about RESTORE, which Trivet always checks: None if the user has no such rule.
    """

    name: bytes
    selectors: list[Selector]
    is_enabled: bool = False
    needs_no_password: bool = False
    sanitizes: bool | None = None
    passwords: list[bytes] = attrs.field(factory=list)

    @property
    def own(self) -> Selector:
        return self.selectors[0]

    def check(self, request: AccessRequest) -> Denial | None:
        """Return why the user may not run the request, or None if one selector allows it."""
        denials = []
        for selector in self.selectors:
            denial = selector.check(request)
            if denial is None:
                return None
            denials.append(denial)
        return max(denials)

    def allows_channel(self, channel: bytes, *, is_pattern: bool = False) -> bool:
        return any(selector.allows_channel(channel, is_pattern=is_pattern) for selector in self.selectors)

    def may_read_any_key(self, request: AccessRequest) -> bool:
        """Return whether one selector allows the request and every key."""
        return any(one.may_read_any_key() and one.check(request) is None for one in self.selectors)

    def allows_subscriptions(self, channels: Iterable[bytes], patterns: Iterable[bytes]) -> bool:
        """Return whether the user may use all these channels and patterns."""
        return all(self.allows_channel(channel) for channel in channels) and all(
            self.allows_channel(pattern, is_pattern=True) for pattern in patterns
        )

    def is_unrestricted(self) -> bool:
        """Return whether the user may run every command with all keys and channels."""
        return any(one.all_commands and one.all_keys and one.all_channels for one in self.selectors)

    def accepts(self, password: bytes) -> bool:
        """Return whether the user may log in with `password`."""
        if not self.is_enabled or self.needs_no_password:
            return self.is_enabled
        digest = password_hash(password)
        return any(hmac.compare_digest(digest, known) for known in self.passwords)

    def flags(self) -> list[str]:
        """Return the words that describe the user, as in ACL GETUSER."""
        words = ["on" if self.is_enabled else "off"]
        if self.needs_no_password:
            words.append("nopass")
        if self.sanitizes is not None:
            words.append("sanitize-payload" if self.sanitizes else "skip-sanitize-payload")
        return words

    def describe(self) -> bytes:
        """Return the rules that make this user, as ACL LIST and configuration files contain them."""
        words = [word.encode() for word in self.flags()] + [b"#" + digest for digest in self.passwords]
        words += _rules_of(self.own)
        words += [b"(%s)" % b" ".join(map(_inner_rule, _rules_of(selector))) for selector in self.selectors[1:]]
        return b" ".join(words)

    def copy_from(self, other: "User") -> None:
        """Take all but the name of another user."""
        self.selectors = [selector.copy() for selector in other.selectors]
        self.is_enabled, self.needs_no_password = other.is_enabled, other.needs_no_password
        self.sanitizes, self.passwords = other.sanitizes, list(other.passwords)

    def apply(self, rule: bytes, new_selector: Selector) -> None:
        """Apply one rule. `new_selector` has the permissions of a new user. Raises RuleError."""
        word = rule.lower()
        if not rule:
            return
        if word in (b"on", b"off"):
            self.is_enabled = word == b"on"
        elif word in (b"sanitize-payload", b"skip-sanitize-payload"):
            self.sanitizes = word == b"sanitize-payload"
        elif word in (b"nopass", b"resetpass"):
            self.needs_no_password = word == b"nopass"
            self.passwords.clear()
        elif rule[:1] in (b">", b"#", b"<", b"!"):
            self._change_password(rule)
        elif rule[:1] == b"(" and rule[-1:] == b")":
            for inner in split_words(rule[1:-1]) or ():
                new_selector.apply(inner)
            self.selectors.append(new_selector)
        elif word == b"clearselectors":
            del self.selectors[1:]
        elif word == b"reset":
            self.copy_from(User(self.name, [new_selector], sanitizes=True))
        else:
            self.own.apply(rule)

    def _change_password(self, rule: bytes) -> None:
        """Add a password (`>` and `#`), or remove one (`<` and `!`). It is given as text or as a hash."""
        digest = rule[1:]
        if rule[:1] in (b">", b"<"):
            digest = password_hash(digest)
        elif len(digest) != _HASH_DIGITS or digest.strip(b"0123456789abcdef"):
            raise RuleError(_BAD_HASH)
        if rule[:1] in (b">", b"#"):
            self.needs_no_password = False
            if digest not in self.passwords:
                self.passwords.append(digest)
        elif digest in self.passwords:
            self.passwords.remove(digest)
        else:
            raise RuleError(_NO_SUCH_PASSWORD)


def password_rules(password: bytes) -> list[bytes]:
    """Return the rules that give a user this only password, or none if it is empty."""
    return [b"resetpass", b">" + password if password else b"nopass"]


def password_hash(password: bytes) -> bytes:
    """Return a password as ACL LIST shows it after the `#`."""
    return hashlib.sha256(password).hexdigest().encode()


def _rules_of(selector: Selector) -> list[bytes]:
    words = [b"~*"] if selector.all_keys else [bytes(pattern) for pattern in selector.keys]
    if len(words) > 1:
        # The rule `~*` tolerates no other patterns.
        words = [b"%RW~*" if word == b"~*" else word for word in words]
    words += [b"&*"] if selector.all_channels else [b"resetchannels", *(b"&" + one for one in selector.channels)]
    return words + command_rules(selector).split(b" ")


def _inner_rule(rule: bytes) -> bytes:
    """Return a rule for the inside of parentheses, where quotes group words and a final `)` would end the selector."""
    return quoted(rule) if rule.endswith(b")") or b'"' in rule or b"'" in rule else rule


def _migrated(rules: Sequence[bytes]) -> Sequence[bytes]:
    """Return saved rules in a form that can be read. Before 0.10, describe() wrote each pattern as it was."""

    def with_quotes(selector: re.Match[bytes]) -> bytes:
        words = selector[0].split(b" ")
        return b" ".join(quoted(one) if one.endswith(b")") or split_words(one) is None else one for one in words)

    # No file can hold a first argument with a space. Dropping it takes a right away, and adds none.
    rules = [rule for rule in rules if not (rule[:1] == b"+" and b"|" in rule and not is_valid_name(rule))]
    if any(b" " in rule for rule in rules):
        return rules
    return _SAVED_SELECTOR.sub(with_quotes, _SAVED_STAR.sub(b"%RW~*", b" ".join(rules))).split(b" ")


class Users:
    """All users of a server. With `allow_channels`, new users may use all channels (acl-pubsub-default)."""

    def __init__(self, catalog: CommandCatalog, *, allow_channels: bool = False) -> None:
        self.catalog = catalog
        self.allow_channels = allow_channels
        self.default = self._build(None, DEFAULT, _DEFAULT_RULES)
        self._users = {DEFAULT: self.default}

    def names(self) -> list[bytes]:
        return sorted(self._users)

    def lines(self) -> list[bytes]:
        """Return a line `user NAME RULES` for each user, as in ACL LIST and in configuration files."""
        return [b"user %s %s" % (name, self._users[name].describe()) for name in self.names()]

    def find(self, name: bytes) -> User | None:
        return self._users.get(name)

    def log_in(self, name: bytes, password: bytes) -> User | None:
        """Return the user, or None if the password is wrong or the user is disabled."""
        user = self._users.get(name)
        return user if user is not None and user.accepts(password) else None

    def needs_login(self) -> bool:
        """Return whether clients must log in before they send commands."""
        return not self.default.needs_no_password or not self.default.is_enabled

    def set_password(self, password: bytes) -> None:
        """Give `default` this only password, or none if it is empty (requirepass)."""
        self.change(DEFAULT, password_rules(password))

    def change(self, name: bytes, rules: Sequence[bytes]) -> User:
        """Create or change a user (ACL SETUSER). After a RuleError nothing has changed."""
        try:
            return self._store(self._build(self._users.get(name), name, rules))
        except RuleError as error:
            if not error.rule:
                raise
            raise RuleError(f"Error in ACL SETUSER modifier '{to_text(error.rule)}': {error}") from error

    def load(self, name: bytes, rules: Sequence[bytes]) -> User:
        """Define a user as a line of a configuration file does: only `rules` count. Raises RuleError."""
        if not is_valid_name(name):
            raise RuleError(BAD_USER_NAME)
        return self._store(self._build(None, name, _migrated(rules)))

    def delete(self, name: bytes) -> User | None:
        """Remove a user and return it. The caller closes the user's connections."""
        return self._users.pop(name, None)

    def replace(self, fresh: "Users") -> list[User]:
        """Take the users of `fresh` instead. Return the removed ones, whose connections the caller closes.

        As in Redis, these are all old users but `default`, even if a new one has the same name.
        """
        removed = [user for user in self._users.values() if user is not self.default]
        self.default.copy_from(fresh.default)
        self._users = {**fresh._users, DEFAULT: self.default}
        return removed

    def _new_selector(self) -> Selector:
        return Selector(self.catalog, all_channels=self.allow_channels)

    def _build(self, present: User | None, name: bytes, rules: Sequence[bytes]) -> User:
        """Return a new object: the user `present`, or a new user, after `rules`."""
        changed = User(name, [self._new_selector()])
        if present is not None:
            changed.copy_from(present)
        for rule in _merge_selectors(rules):
            try:
                changed.apply(rule, self._new_selector())
            except RuleError as error:
                raise RuleError(str(error), rule) from error
        return changed

    def _store(self, changed: User) -> User:
        """Store a user. Return the old object if the name exists, because connections refer to it."""
        user = self._users.setdefault(changed.name, changed)
        if user is not changed:
            user.copy_from(changed)
        return user


def _merge_selectors(rules: Sequence[bytes]) -> list[bytes]:
    """Join the rules from one that begins with `(` to the one that ends with `)`. Raises RuleError."""
    merged: list[bytes] = []
    opened: list[bytes] = []
    for rule in rules:
        if opened or (rule[:1] == b"(" and rule[-1:] != b")"):
            opened.append(rule)
            if len(opened) > 1 and rule[-1:] == b")":
                merged.append(b" ".join(opened))
                opened = []
        else:
            merged.append(rule)
    if opened:
        raise RuleError(f"Unmatched parenthesis in acl selector starting at '{to_text(opened[0])}'.")
    return merged
