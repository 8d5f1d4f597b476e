import pytest

from tests.releases.versions import RELEASES, Version, install


@pytest.fixture
def release() -> Version:
    """The last release."""
    return install(RELEASES[-1])
