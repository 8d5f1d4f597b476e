"""The options of CLIENT TRACKING and CLIENT CACHING. (Redis: "Client-side caching in Redis", networking.c.)"""

from collections.abc import Callable
from typing import Final, final

from trivet_wire import errors
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

NO_CLIENT: Final = 0

_NOT_TRACKING: Final = (
    b"ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled"
)
_BEFORE_DISABLING: Final = b" before disabling tracking for this client, and then re-enabling it with a different mode."


@final
class Tracking:
    """One client's options of CLIENT TRACKING.

    `redirect` is the ID of the client that receives its invalidations, or NO_CLIENT.
    """

    def __init__(self, redirect: int) -> None:
        self.redirect: int = redirect
        # Whether the `redirect` client was gone when it should have received an invalidation.
        self.redirect_broken: bool = False
        self.is_broadcast: bool = False
        # OPTIN: record keys only after CLIENT CACHING YES. OPTOUT: record them except after CLIENT CACHING NO.
        self.is_opt_in: bool = False
        self.is_opt_out: bool = False
        # Whether CLIENT CACHING was sent for the next command or transaction.
        self.caching_given: bool = False
        # NOLOOP: the client receives no invalidations for its own changes.
        self.noloop: bool = False
        self.prefixes: set[bytes] = set()

    def records_reads(self) -> bool:
        """Return whether the keys that the client reads now must be recorded."""
        if self.is_broadcast or (self.is_opt_in and not self.caching_given):
            return False
        return not (self.is_opt_out and self.caching_given)


def parse_tracking(arguments: list[bytes], present: Tracking | None, find_client: Callable[[bytes], int]) -> Tracking:
    """Return the mode that CLIENT TRACKING ON asks for, when `present` is the one so far. Raises CommandError.

    `find_client` returns the ID of an existing client from the text after REDIRECT, or raises an error.
    """
    wanted, prefixes = _parse_options(arguments, find_client)
    if arguments[2].upper() == b"ON":
        _check_modes(present, wanted, prefixes)
        if wanted.is_broadcast:
            _add_prefixes(present, wanted, prefixes)
    elif arguments[2].upper() != b"OFF":
        raise CommandError(errors.SYNTAX)
    return wanted


def set_caching(present: Tracking | None, word: bytes) -> None:
    """Apply CLIENT CACHING YES|NO. Raises CommandError."""
    if present is None:
        raise CommandError(_NOT_TRACKING)
    word = word.upper()
    if word == b"YES" and not present.is_opt_in:
        raise CommandError(b"ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
    if word == b"NO" and not present.is_opt_out:
        raise CommandError(b"ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
    if word not in (b"YES", b"NO"):
        raise CommandError(errors.SYNTAX)
    present.caching_given = True


def flag_words(present: Tracking | None) -> list[bytes]:
    """Return the words in the field `flags` of CLIENT TRACKINGINFO."""
    if present is None:
        return [b"off"]
    words = [b"on"]
    if present.is_broadcast:
        words.append(b"bcast")
    if present.is_opt_in:
        words += [b"optin", b"caching-yes"] if present.caching_given else [b"optin"]
    if present.is_opt_out:
        words += [b"optout", b"caching-no"] if present.caching_given else [b"optout"]
    if present.noloop:
        words.append(b"noloop")
    if present.redirect_broken:
        words.append(b"broken_redirect")
    return words


def reply_tracking_info(reply: ReplyBuffer, present: Tracking | None) -> None:
    """Append the reply to CLIENT TRACKINGINFO."""
    reply.map(3)
    reply.bulk(b"flags")
    words = flag_words(present)
    reply.set(len(words))
    for word in words:
        reply.bulk(word)
    reply.bulk(b"redirect")
    reply.integer(redirection_of(present))
    reply.bulk(b"prefixes")
    reply.bulk_array([] if present is None else sorted(present.prefixes))


def redirection_of(present: Tracking | None) -> int:
    """Return the ID of the client that gets the invalidations, NO_CLIENT, or -1 if tracking is off."""
    return -1 if present is None else present.redirect


def _parse_options(arguments: list[bytes], find_client: Callable[[bytes], int]) -> tuple[Tracking, list[bytes]]:
    """Return the mode that the options ask for, and the prefixes."""
    wanted = Tracking(NO_CLIENT)
    prefixes: list[bytes] = []
    position = 3
    while position < len(arguments):
        word = arguments[position].upper()
        has_value = position + 1 < len(arguments)
        if word == b"REDIRECT" and has_value:
            position += 1
            if wanted.redirect != NO_CLIENT:
                raise CommandError(b"ERR A client can only redirect to a single other client")
            wanted.redirect = find_client(arguments[position])
        elif word == b"PREFIX" and has_value:
            position += 1
            prefixes.append(arguments[position])
        elif word == b"BCAST":
            wanted.is_broadcast = True
        elif word == b"OPTIN":
            wanted.is_opt_in = True
        elif word == b"OPTOUT":
            wanted.is_opt_out = True
        elif word == b"NOLOOP":
            wanted.noloop = True
        else:
            raise CommandError(errors.SYNTAX)
        position += 1
    return wanted, prefixes


def _check_modes(present: Tracking | None, wanted: Tracking, prefixes: list[bytes]) -> None:
    """Raise CommandError if the modes exclude each other, or the present mode."""
    if prefixes and not wanted.is_broadcast:
        raise CommandError(b"ERR PREFIX option requires BCAST mode to be enabled")
    if present is not None and present.is_broadcast != wanted.is_broadcast:
        raise CommandError(b"ERR You can't switch BCAST mode on/off" + _BEFORE_DISABLING)
    if wanted.is_broadcast and (wanted.is_opt_in or wanted.is_opt_out):
        raise CommandError(b"ERR OPTIN and OPTOUT are not compatible with BCAST")
    if wanted.is_opt_in and wanted.is_opt_out:
        raise CommandError(b"ERR You can't specify both OPTIN mode and OPTOUT mode")
    if present is not None and ((wanted.is_opt_in and present.is_opt_out) or (wanted.is_opt_out and present.is_opt_in)):
        raise CommandError(b"ERR You can't switch OPTIN/OPTOUT mode" + _BEFORE_DISABLING)


def _add_prefixes(present: Tracking | None, wanted: Tracking, prefixes: list[bytes]) -> None:
    """Set the prefixes of `wanted`: the given ones and the present ones. Without any, use the empty prefix."""
    taken = set() if present is None else present.prefixes
    found = find_overlap(prefixes, taken)
    if found is not None:
        prefix, other, is_taken = found
        kind = b"an existing prefix" if is_taken else b"another provided prefix"
        raise CommandError(
            b"ERR Prefix '%s' overlaps with %s '%s'. Prefixes for a single client must not overlap."
            % (errors.c_string(prefix), kind, errors.c_string(other))
        )
    wanted.prefixes = taken | set(prefixes or [b""])


def find_overlap(prefixes: list[bytes], taken: set[bytes]) -> tuple[bytes, bytes, bool] | None:
    """Return two overlapping prefixes, and whether the second one is in `taken`. None if no prefixes overlap.

    The first one is in `prefixes`, the second in `taken` or `prefixes`. Two prefixes overlap if one begins with the
    other. (Redis: checkPrefixCollisionsOrReply.)
    """
    for index, prefix in enumerate(prefixes):
        for other in sorted(taken):
            if _overlaps(prefix, other):
                return prefix, other, True
        for other in prefixes[index + 1 :]:
            if _overlaps(prefix, other):
                return prefix, other, False
    return None


def _overlaps(one: bytes, other: bytes) -> bool:
    return one.startswith(other) or other.startswith(one)
