"""Files from before 0.11 name no replication mode. Their cluster gets the default, and loses nothing."""

import contextlib

import pytest

from tests.operation.site import DURABLE, LIKE_REDIS, Site, durability
from tests.releases.versions import install, output_of

pytestmark = pytest.mark.release


@pytest.fixture
def site(tmp_path):
    """A cluster that `trivet up` of release 0.10 has started with its defaults."""
    with contextlib.closing(Site(tmp_path)) as site:
        variable = f"XDG_STATE_HOME={tmp_path / 'state'}"
        options = ("--dir", site.folder, "--port", 0, "--sentinel-port", 0, "--primaries", 1, "--down-after-ms", 10_000)
        output_of("env", variable, *install("0.10").trivet, "up", "--detach", *options)
        with site.client() as client:
            site.write(client, 100)
        yield site


@pytest.mark.parametrize(("options", "wanted"), [((), DURABLE), (("--no-sync",), LIKE_REDIS)])
def test_up_upgrades_a_whole_cluster(site, options, wanted):
    for given in (options, ()):
        site.trivet("down")
        site.up(*given)
        assert durability(site) == wanted
    site.compare()
