"""Finds out which users an operator has edited in a node's files and options since its last start.

The files may be older than the shared users, so they cannot simply replace them. They are compared with what the node
remembers of them. A user's line is no edit if the first row that applies says so:

    the user                                              is no edit if
    is defined by an option                               the options about that user are those of the last start
    has a line that the node has had in effect or saved   always
    any other                                             its line is that of the last save, or else of the last start

The last start counts instead of the last save if the files are nearer to it. They were then written anew from a
template, as init containers do.
"""

import attrs

from trivet_node.server.users.lines import Edit, Lines, differing, unpacked


@attrs.frozen
class Configured:
    """What a node remembers of its files and options. All lines are packed."""

    # The users that it has last saved, or else has found at its last start.
    saved: tuple[str, ...]
    # Those of its last start; none if that start has found what the node had saved.
    started: tuple[str, ...] = ()
    # Lines that it was about to save, or has had in effect when it stopped sharing.
    known: tuple[str, ...] = ()
    # A digest of the command line's options for each user that they define.
    options: dict[str, str] = attrs.field(factory=dict)


def after_start(before: Configured, found: Configured, decided: tuple[str, ...]) -> tuple[Lines, Configured]:
    """Return the users that a start would have `found` without any edit, and what to remember from now on."""
    users, saved, started = unpacked(found.saved), unpacked(before.saved), unpacked(before.started)
    is_anew = bool(started) and len(differing(started, users)) < len(differing(saved, users))
    unedited = (started if is_anew else saved) | unpacked({*before.known, *decided}.intersection(found.saved))
    for name, digest in found.options.items():
        unedited[name] = users[name] if digest == before.options.get(name) else ""
    return unedited, found if is_anew or started == saved else attrs.evolve(found, started=())


def between(before: Lines, after: Lines) -> Edit:
    """Return the edit that leads from `before` to `after`. It sets only the passwords or rights that differ."""

    def edit(lines: Lines) -> Lines:
        edited = dict(lines)
        for name in differing(before, after):
            if name not in after:
                edited.pop(name, None)
            elif name in lines and before.get(name):
                old, new, present = map(_parts, (before[name], after[name], lines[name]))
                rights, passwords = (present[i] if old[i] == new[i] else new[i] for i in (0, 1))
                edited[name] = after[name] if (rights, passwords) == new else _joined(rights, passwords)
            else:
                edited[name] = after[name]
        return edited

    return edit


def _parts(rules: str) -> tuple[list[str], list[str]]:
    """Return the rules about rights, and those about passwords."""
    words = rules.split(" ")
    passwords = [word for word in words if word == "nopass" or word.startswith("#")]
    return [word for word in words if word not in passwords], passwords


def _joined(rights: list[str], passwords: list[str]) -> str:
    """Return the rules in the order of ACL LIST, in which `nopass` comes before the flag about RESTORE."""
    at = 2 if rights[1].endswith("sanitize-payload") and passwords != ["nopass"] else 1
    return " ".join([*rights[:at], *passwords, *rights[at:]])
