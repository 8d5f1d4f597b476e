"""Git for Windows can check the project out, and all ways to build the image begin with the same Debian."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.tools import ROOT

REFUSED_NAME = re.compile(r'(?i)[<>:"\\|?*\x00-\x1f]|[. ]$|^(con|prn|aux|nul|com\d|lpt\d)(\.|$)')
# Windows allows 260 characters, with the clone's own path.
PATH_LENGTH_MAX = 130


@pytest.mark.needs("git")
@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="needs a clone")
def test_windows_gets_the_same_files():
    listed = subprocess.check_output(["git", "ls-files", "--eol", "-z"], cwd=ROOT, text=True).split("\0")[:-1]
    assert [line for line in listed if not re.match(r"i/(lf|none|-text) .* attr/text=auto eol=lf", line)] == []
    files = [Path(line.partition("\t")[2]) for line in listed]
    paths = {path for file in files for path in (file, *file.parents)}
    assert [path for path in paths if REFUSED_NAME.search(path.name) or len(str(path)) > PATH_LENGTH_MAX] == []
    assert [path for path in files if (ROOT / path).is_symlink()] == []
    assert len({str(path).lower() for path in paths}) == len(paths)


def test_all_files_name_the_same_debian():
    names = ("docker-compose.yml", "deploy/proxy/docker-compose.yml", "docs/containers.md", "deploy/image/build.sh")
    [release] = re.findall(r"-slim-\w+", (ROOT / "deploy/image/Dockerfile").read_text())
    for name in names:
        assert set(re.findall(r"-slim[\w-]*", (ROOT / name).read_text())) == {release}, name
