"""The replies of the ACL command. Nodes and sentinels share them."""

from trivet_wire.acl.log import LogEntry
from trivet_wire.acl.rules import command_rules
from trivet_wire.acl.selector import Denial, Selector
from trivet_wire.acl.users import User
from trivet_wire.replies import ReplyBuffer
from trivet_wire.units import MS_PER_S

NO_ACL_FILE = (
    b"ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER "
    b"command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store "
    b"users in the Redis configuration."
)
CHANGE_IN_EFFECT = "ERR The change is in effect"
ACL_FILE_NOT_SAVED = (
    b"ERR There was an error trying to save the ACLs. Please check the server logs for more information"
)


def reply_user(reply: ReplyBuffer, user: User) -> None:
    """Append the reply to ACL GETUSER."""
    reply.map(6)
    reply.bulk(b"flags")
    reply.set(len(user.flags()))
    for flag in user.flags():
        reply.bulk_text(flag)
    reply.bulk(b"passwords")
    reply.bulk_array(user.passwords)
    _reply_selector_fields(reply, user.own)
    reply.bulk(b"selectors")
    reply.array(len(user.selectors) - 1)
    for selector in user.selectors[1:]:
        reply.map(3)
        _reply_selector_fields(reply, selector)


def _reply_selector_fields(reply: ReplyBuffer, selector: Selector) -> None:
    keys = [b"~*"] if selector.all_keys else [bytes(pattern) for pattern in selector.keys]
    channels = [b"&*"] if selector.all_channels else [b"&" + pattern for pattern in selector.channels]
    for name, value in (
        (b"commands", command_rules(selector)),
        (b"keys", b" ".join(keys)),
        (b"channels", b" ".join(channels)),
    ):
        reply.bulk(name)
        reply.bulk(value)


def reply_log(reply: ReplyBuffer, entries: list[LogEntry], now_ms: int) -> None:
    """Append the reply to ACL LOG."""
    reply.array(len(entries))
    for entry in entries:
        reply.map(10)
        reply.bulk(b"count")
        reply.integer(entry.count)
        for name, value in (
            (b"reason", entry.reason.encode()),
            (b"context", entry.context.encode()),
            (b"object", entry.object),
            (b"username", entry.user),
        ):
            reply.bulk(name)
            reply.bulk(value)
        reply.bulk(b"age-seconds")
        reply.double((now_ms - entry.time_ms) / MS_PER_S)
        reply.bulk(b"client-info")
        reply.bulk(entry.client_info)
        for name, number in (
            (b"entry-id", entry.id),
            (b"timestamp-created", entry.created_ms),
            (b"timestamp-last-updated", entry.time_ms),
        ):
            reply.bulk(name)
            reply.integer(number)


def denial_text(denial: Denial) -> bytes:
    """Return why a user may not run a request, as ACL DRYRUN replies it."""
    if denial.reason == "command":
        return b"This user has no permissions to run the '%s' command" % denial.refused
    return b"This user has no permissions to access the '%s' %s" % (denial.refused, denial.reason.encode())


def change_not_saved(kind_of_file: str, reason: str) -> bytes:
    """Return the error for a change of a user that `aclfile-auto-save` could not write."""
    return (
        f"{CHANGE_IN_EFFECT}, but the {kind_of_file} file was not saved: {reason}. "
        "Make it writable, or set aclfile-auto-save no"
    ).encode(errors="surrogateescape")
