"""Sends the samples of all commands, which the growth benchmark measures, a fixed number of times."""

from collections.abc import Callable, Sequence
from itertools import groupby
from typing import Final

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth.case import Case, Operation, Words, encode
from trivet_deploy.internal.bench.growth.run import Part
from trivet_deploy.internal.bench.growth.scenes import PIPELINE_MAX
from trivet_deploy.internal.bench.growth.stage import Player, raise_errors, with_reply
from trivet_deploy.internal.bench.servers import Server, wait_for
from trivet_wire.process.portable import raise_open_files_limit
from trivet_wire.reply_reader import ErrorReply, Reply

# An operation that handles a whole large value repeats its inner loop often enough.
_LARGE_OPERATIONS: Final = 2
_SPARE_FILES: Final = 500


def send_samples(
    parts: Sequence[Part], server: Server, operations: int, after_each: Callable[[], object] = lambda: None
) -> None:
    """Run each case in a pipeline of `operations`, in its scene. Call `after_each` after the cases of a part."""
    with server.connect() as connection:
        player = Player(server, 1, connection)
        for scene, same in groupby(parts, lambda part: part.scene):
            data, clients = list(scene.fill(scene.size)), list(scene.clients(scene.size))
            raise_open_files_limit(len(clients) + _SPARE_FILES)
            with player.holding(scene, data, clients):
                for part in same:
                    _send_part(part, player, data, operations)
                    after_each()


def store_values(parts: Sequence[Part], server: Server) -> None:
    """Add the values of these parts to the server's data, under names of their own."""
    with server.connect() as connection:
        player = Player(server, 1, connection)
        for number, part in enumerate(parts):
            if kind := part.scene.kind:
                player.fill([*part.values_at(1).requests(PIPELINE_MAX), encode(f"RENAME {kind}:0 kept:{number}", {})])


def _send_part(part: Part, player: Player, data: Sequence[bytes], operations: int) -> None:
    values = part.values_at(1)
    words = [values.words(number) for number in range(operations)]
    player.fill(list(values.requests(operations)) if values.kind else [])
    for case in part.cases:
        is_large = part.power(case) > 0 and not part.scene.is_compact
        try:
            _send_case(case, player, data, words[: case.pipeline or (_LARGE_OPERATIONS if is_large else operations)])
        except ErrorReply as error:
            raise BenchError(f"the node refuses {case.name} on {part.name}: {error}") from error


def _send_case(case: Case, player: Player, data: Sequence[bytes], words: Sequence[Words]) -> None:
    if case.operation is Operation.REQUESTS:
        replies: list[Reply] = []
        for text in filter(None, (case.before, case.run, case.undo)):
            replies = _send_step(text, player, words, replies)
    elif case.operation is Operation.WHOLE_SCAN:
        cursor = b"0"
        while (cursor := _send_step(case.run, player, words, [cursor])[0][0]) != b"0":
            pass
    elif case.operation is Operation.EXPIRY:
        player.fill([encode(case.before, {}), encode("FLUSHALL SYNC", {}), *data, encode(case.run, {})])
        wait_for(lambda: player.server.call("DBSIZE") == 0, "keys to expire")


def _send_step(text: str, player: Player, words: Sequence[Words], before: Sequence[Reply]) -> list[Reply]:
    """Return the replies to a step of each operation. `before` has those to the step before."""
    if "$reply" in text:
        words = [with_reply(each, reply) for each, reply in zip(words, before, strict=False)]
    replies = player.send(b"".join(encode(text, each) for each in words))
    raise_errors(replies)
    return replies
