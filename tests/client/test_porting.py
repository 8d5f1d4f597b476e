"""Each idiom of redis-py gives the same result, or an error that names our form, or is in the table of differences."""

import inspect
import re
from datetime import datetime, timedelta
from pathlib import Path

import pytest
import redis

from trivet_client import porting
from trivet_client.sync import Client

pytestmark = pytest.mark.long

HERE = Path(__file__).parent
_, *PARTS = re.split(r"^\[(\w+)\]$", (HERE / "idioms_of_redis_py.txt").read_text(), flags=re.MULTILINE)
IDIOMS = {
    kind: [line.partition("  # ")[::2] for line in lines.splitlines() if line and not line.startswith("#")]
    for kind, lines in zip(PARTS[::2], PARTS[1::2], strict=True)
}


@pytest.fixture(scope="module")
def outcomes(shared_server):
    """A function that runs an idiom on redis-py and on our client, and returns both results or errors."""

    def outcome(client, idiom):
        theirs.flushall()
        try:
            return eval(idiom, {"r": client, "datetime": datetime, "timedelta": timedelta})
        except Exception as error:
            return error

    with redis.Redis(*shared_server.address) as theirs, Client(*shared_server.address) as ours:
        yield lambda idiom: (outcome(theirs, idiom), outcome(ours, idiom))


@pytest.mark.parametrize("shared_server", ["trivet"], indirect=True)
class TestIdioms:
    @pytest.mark.parametrize("idiom", [idiom for idiom, _ in IDIOMS["same"]])
    def test_the_same_result(self, outcomes, idiom):
        theirs, ours = outcomes(idiom)
        assert ours == theirs

    @pytest.mark.parametrize(("idiom", "advice"), IDIOMS["refused"])
    def test_an_error_that_names_our_form(self, outcomes, idiom, advice):
        _, ours = outcomes(idiom)
        assert isinstance(ours, TypeError | AttributeError | ValueError)
        assert advice in str(ours)

    @pytest.mark.parametrize(("idiom", "entry"), IDIOMS["different"])
    def test_a_documented_difference(self, outcomes, idiom, entry):
        theirs, ours = outcomes(idiom)
        assert ours != theirs
        assert re.search(
            rf"^\|.*{re.escape(entry)}", (HERE.parents[1] / "docs/specification/client.md").read_text(), re.MULTILINE
        )


def test_no_argument_has_the_position_of_another():
    def positional(method):
        parameters = inspect.signature(method).parameters.values()
        return [each.name for each in parameters if each.kind is each.POSITIONAL_OR_KEYWORD]

    misplaced = set()
    for name, method in inspect.getmembers(Client, inspect.isfunction):
        if not name.startswith("_") and hasattr(redis.Redis, name):
            keywords = {"name": "key"} | porting._KEYWORDS.get(name, {})
            for theirs, ours in zip(positional(getattr(redis.Redis, name)), positional(method), strict=False):
                if ours not in (theirs, keywords.get(theirs)):
                    misplaced.add((theirs, ours))
    # A flag in the place of `condition` means NX. The others are the same argument.
    assert misplaced == {("nx", "condition"), ("name", "settings"), ("func", "body")}


def test_a_type_error_inside_a_method_is_left_alone():
    with pytest.raises(TypeError, match=r"not NoneType$"):
        Client().pipeline().set(name="a", value=None)


async def test_a_script_runs_on_the_client_that_its_caller_names(shell, server):
    async with (
        shell.Client(*server.address) as client,
        shell.Client(*server.address, database=1, decode_responses=True) as other,
    ):
        await client.set("a", "first")
        await other.set("a", "second")
        script = client.register_script("return redis.call('GET', KEYS[1])")
        assert [await script(["a"], client=each) for each in (client, other)] == [b"first", "second"]
        for wrong in (client.pipeline(), client.watch("a"), "text"):
            with pytest.raises(TypeError, match="run_script"):
                await script(["a"], client=wrong)
