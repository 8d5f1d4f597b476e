"""The report explains the failures that Trivet causes in a suite: by trio, and by following a mocked clock."""

import pytest

from tests.support.pytest_project import PytestProject

pytestmark = pytest.mark.release

ANYIO = """
import asyncio, pytest

@pytest.mark.anyio
async def test_only_for_asyncio():
    await asyncio.sleep(0.001)

class TestOwnChoice:
    @pytest.fixture(params=["trio"])
    def anyio_backend(self, request):
        return request.param

    @pytest.mark.anyio
    async def test_wrong(self):
        assert False
"""
FROZEN = """
import freezegun, pytest, redis

@pytest.mark.parametrize("clock", [pytest.param("real", marks=pytest.mark.trivet_real_clock), "default"])
def test_key(trivet_server, clock):
    client = redis.Redis.from_url(trivet_server.url)
    with freezegun.freeze_time("2020-01-01"):
        client.set("k", 1, ex=3600)
    assert client.get("k")

def test_wrong(trivet_server):
    assert False
"""


def test_the_variant_that_trio_adds_is_explained_with_a_fixture_that_helps(tmp_path):
    project = PytestProject(tmp_path)
    output = project.run(ANYIO, "-panyio.pytest_plugin")
    assert "2 failed, 1 passed" in output, output
    assert output.count("Trivet has installed it") == 1
    fixture = output.split("conftest.py:\n\n")[1].splitlines()[:3]
    (project.folder / "conftest.py").write_text("\n".join(["import pytest", *(line[4:] for line in fixture)]))
    assert "1 failed, 1 passed" in project.run(ANYIO, "-panyio.pytest_plugin")


def test_a_key_that_a_freeze_has_expired_is_explained_with_an_option_that_helps(tmp_path):
    project = PytestProject(tmp_path)
    output = project.run(FROZEN, "--trivet-server=embedded")
    assert "2 failed, 1 passed" in output, output
    assert "FAILED test_shop.py::test_key[default]" in output
    assert output.count("--trivet-real-clock") == 1
    output = project.run(FROZEN, "--trivet-server=embedded", "--trivet-real-clock")
    assert "1 failed, 2 passed" in output, output
    assert "a mocked clock" not in output
