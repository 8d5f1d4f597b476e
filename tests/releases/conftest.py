import pytest

from tests.releases.versions import Version, cases, install


@pytest.fixture(params=cases())
def release(request: pytest.FixtureRequest) -> Version:
    """Each release in turn."""
    return install(request.param)
