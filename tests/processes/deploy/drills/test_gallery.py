"""A sample of examples/gallery. test_whole_gallery.py drills all applications."""

import pytest

from tests.support.gallery import GALLERY, PAIRS, check_pair

pytestmark = pytest.mark.long


def test_the_table_lists_each_pair():
    for twin in ("broken", "mended"):
        assert sorted(path.parent.name for path in GALLERY.glob(f"*/{twin}.*")) == sorted(PAIRS)


@pytest.mark.release(but_first=1)
@pytest.mark.parametrize("name", ["fixed-address", "double-count"])
def test_the_broken_application_fails_and_its_twin_passes(name, tmp_path):
    pair = PAIRS[name]
    # Other tests run meanwhile, and a primary that stalls must not be replaced before the fault.
    check_pair(pair._replace(options=f"{pair.options} --down-after-ms 4000"), 1, tmp_path)
