"""Each application of examples/gallery gets one drill, and so does its twin."""

import pytest

from tests.support.gallery import GALLERY, PAIRS, check_pair

pytestmark = pytest.mark.long

FIRST_EXAMPLE = "fixed-address"
WITH_CLUSTERS = [name for name, pair in PAIRS.items() if "--no-cluster" not in pair.options]


def check(name, tmp_path):
    pair = PAIRS[name]
    # Other tests run meanwhile, and a primary that stalls must not be replaced before the fault.
    check_pair(pair._replace(options=f"{pair.options} --down-after-ms 4000"), 1, tmp_path)


def test_the_table_lists_each_pair():
    for twin in ("broken", "mended"):
        assert sorted(path.parent.name for path in GALLERY.glob(f"*/{twin}.*")) == sorted(PAIRS)


def test_the_first_example_fails_and_its_twin_passes(tmp_path):
    check(FIRST_EXAMPLE, tmp_path)


@pytest.mark.release
@pytest.mark.parametrize("name", [name for name in PAIRS if name not in (FIRST_EXAMPLE, *WITH_CLUSTERS)])
def test_the_broken_application_fails_and_its_twin_passes(name, tmp_path):
    check(name, tmp_path)


@pytest.mark.release
@pytest.mark.alone
@pytest.mark.parametrize("name", WITH_CLUSTERS)
def test_in_a_cluster_the_broken_application_fails_and_its_twin_passes(name, tmp_path):
    """Two clusters at once need all processors."""
    check(name, tmp_path)
