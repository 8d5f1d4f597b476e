"""The block of chaos(): it checks the arguments, lets a director observe the commands, and ends the faults."""

import contextlib
import secrets
from collections.abc import Collection, Iterable, Iterator

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.testing.chaos.director import Director
from trivet_deploy.testing.chaos.draw import OF_DATA, OF_WORKERS, Draw, abilities_of, chosen_kinds, draw
from trivet_deploy.testing.chaos.stage import Group, Setting, Stage
from trivet_deploy.testing.chaos.story import Story
from trivet_deploy.testing.chaos.telling import doubts, tell
from trivet_deploy.testing.servers import failing_as
from trivet_wire.connection import ErrorReply


@attrs.frozen
class Chaos:
    """What `with group.chaos() as chaos` gives. It can be read during the block and after it."""

    seed: int
    _story: Story

    @property
    def faults(self) -> list[int]:
        """The numbers of the commands that have had a fault. The argument `only` of chaos() takes them.

        A fault counts from its beginning, even if it then finds nothing to do, such as an eviction without a key.
        """
        return sorted(self._story.faults)

    @property
    def story(self) -> str:
        """The commands and their faults in the order of time, as the report of a failed test shows them."""
        return tell(self._story)


@contextlib.contextmanager
def run_chaos(
    setting: Setting,
    own_story: Story,
    *,
    kinds: Iterable[str] | None,
    rate: float,
    only: Iterable[int] | None,
) -> Iterator[Chaos]:
    """See BreakableGroup.chaos(). `own_story` is that of the group, for blocks outside the tests of pytest."""
    if isinstance(rate, bool) or not isinstance(rate, int | float) or not 0 <= rate <= 1:
        raise LocalServerError(f"rate is the share of commands that get a fault, from 0 to 1, not {rate!r}")
    numbers = _checked_numbers(only)
    group, links = setting.group, setting.links
    if links.observer is not None:
        raise LocalServerError("these servers are in a chaos() block already")
    story = Story.current or own_story
    stage = Stage(setting, abilities_of(setting.shape, _settings_of(group)), story)
    chosen = chosen_kinds(
        kinds,
        setting.shape,
        stage.abilities,
        is_simulated=setting.insight is not None,
        is_trivet=group.backend.is_trivet,
    )
    story.removed_keys.update({kind.value: 0 for kind in chosen if kind in OF_DATA})
    without_workers = [kind for kind in chosen if kind not in OF_WORKERS]
    # Simulated servers always have a seed.
    seeds = getattr(group.backend, "seed", group.seed), story.seed, secrets.randbelow(10**9)
    seed = next(each for each in seeds if each is not None)
    if story.seed is None:
        story.seed = seed
    if story.began_s is None:
        story.began_s = group.environment.monotonic_s()
    story.unrepeatable = getattr(getattr(group.backend, "runner", None), "unrepeatable", None)
    stage.note_roles()

    def fault_of(number: int, is_of_worker: bool) -> Draw | None:
        is_wanted = all(each is None or number in each for each in (numbers, story.only))
        return draw(seed, number, chosen if is_of_worker else without_workers, rate) if is_wanted else None

    director = Director(stage, links, fault_of)
    director.begin()
    try:
        try:
            yield Chaos(seed, story)
        finally:
            director.end()
        for worker in setting.workers:
            worker.raise_unseen_error()
        if not without_workers and not stage.recent:
            raise LocalServerError(
                f"no worker has sent a command in the block, so there was no {' or '.join(chosen)}. "
                "Start the application with worker(), and wait for it inside the block"
            )
    except BaseException as error:
        if story is own_story:
            error.add_note("\n".join([f"The story of chaos() with seed {seed}:", tell(story), *doubts(story)]))
        raise


def _checked_numbers(only: Iterable[int] | None) -> Collection[int] | None:
    numbers = list(only) if isinstance(only, Iterable) else None
    if only is not None and (numbers is None or not all(isinstance(each, int) and each > 0 for each in numbers)):
        raise LocalServerError(f"only is a list of numbers from 1, as in `chaos.faults`, not {only!r}")
    return numbers


def _settings_of(group: Group) -> dict[bytes, bytes]:
    """Return the settings of a node that decide its `Abilities`, or none if no node tells them."""
    running = [server for server in group.servers if not server.is_sentinel and server.state == "running"]
    requests = [("CONFIG", "GET", name) for name in ("appendonly", "replica-priority", "cluster-replica-no-failover")]
    with failing_as("cannot begin chaos()"), contextlib.suppress(ErrorReply):
        return dict(running[0].call_all(*requests)) if running else {}
    return {}
