"""Only pyproject.toml has the version, and the pages call the releases by their numbers."""

import re
import tomllib

from packaging.version import Version

from tests.releases.versions import COMMITS
from tests.support.commands import run_trivet
from tests.support.manual import ROOT
from tests.support.sentinel_harness import SentinelHarness
from trivet_node.version import TRIVET_VERSION
from trivet_proxy.machine.proxy import Proxy
from trivet_wire.build import BUILD, is_tuned

VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
DIRECTORIES = (".github", "wire", "node", "sentinel", "cluster_client", "deploy", "docs", "examples")


def test_the_programs_report_the_version():
    assert TRIVET_VERSION == VERSION, "the installation is stale: `make test` renews it"
    assert run_trivet("--version").stdout.startswith(f"trivet {VERSION} (")


def test_the_sentinel_and_the_proxy_report_their_build():
    for text in (SentinelHarness().command("INFO", "server"), Proxy(VERSION, "shop", 0).info().decode()):
        assert f"trivet_build:{BUILD}\r\ntrivet_tuned:{'yes' if is_tuned() else 'no'}\r\n" in text


def test_no_other_file_has_the_version():
    # The top directory can also have a developer's logs and archives.
    top = [path for pattern in ("*.md", "*.py", "*.toml", "*.yml", "*.in", "Makefile") for path in ROOT.glob(pattern)]
    paths = [*top, *(path for name in DIRECTORIES for path in (ROOT / name).rglob("*"))]
    sources = [path for path in paths if path.is_file() and not re.search(r"\.egg-info|__pycache__|\.so$", str(path))]
    number = re.compile(rf"(?<![\d.]){re.escape(VERSION)}(?!\.?\d)")
    found = [
        f"{path.relative_to(ROOT)}: {line}"
        for path in sources
        if VERSION in (text := path.read_text(errors="replace"))
        for line in text.splitlines()
        # Requirements and the Lua library cmsgpack have versions of their own.
        if number.search(line) and not re.search(r"[<>=]=|cmsgpack", line)
    ]
    assert found == [f'pyproject.toml: version = "{VERSION}"']


def test_the_changelog_has_a_section_for_each_release():
    sections = re.findall(r"(?m)^## (.*)", (ROOT / "CHANGELOG.md").read_text())
    assert sections == [VERSION.partition(".dev")[0].removesuffix(".0"), *reversed(COMMITS), "Before 0.10"]


def test_installers_put_the_version_after_each_release():
    versions = [*COMMITS, VERSION]
    assert sorted(set(versions), key=Version) == versions
