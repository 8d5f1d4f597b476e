"""When and with which pip deploy/wheels.sh compiles, and whether the release workflow can test its wheels."""

import os
import shutil
import subprocess
import sys
import tomllib
import venv

import pytest

from tests.support.tools import ROOT

pytestmark = pytest.mark.long

SOURCE = "node/trivet_node/module.py"
WITHOUT_CODE = """
[build-system]
requires = ["setuptools"]
build-backend = "setuptools.build_meta"

[project]
name = "trivet"
version = "0"
dependencies = ["crcmod"]
optional-dependencies = { bounds = [], search = [] }

[tool.trivet]
dependencies = ["crcmod"]

[tool.setuptools.packages.find]
where = ["node"]
"""
# A Python whose pip stays in one step of the build, until its input ends.
BUILDING_PYTHON = """#!/bin/sh
[ "$5" = --no-deps ] || exit 0
printf 'compiling C: 1 of 3 parts done' >build/progress
read -r line
"""


@pytest.fixture
def built(tmp_path):
    """A small project whose quick build is complete."""
    for name in ("deploy/wheels.sh", "deploy/fingerprint.py", "pyproject.toml", "setup.py"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    for name in ("build/wheels", "node/trivet_node/__pycache__"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / SOURCE).write_text("A = 1\n")
    fingerprint = subprocess.check_output([sys.executable, tmp_path / "deploy/fingerprint.py"])
    (tmp_path / "build/wheels/complete").write_bytes(fingerprint)
    return tmp_path


def is_current(project, tuned="0"):
    command = [project / "deploy/wheels.sh", sys.executable, "--check"]
    done = subprocess.run(command, env=os.environ | {"TRIVET_TUNED": tuned}, capture_output=True, check=False)
    assert not done.stderr
    return done.returncode == 0


def test_wheels_stay_current_while_the_sources_have_the_same_content(built):
    (built / SOURCE).write_text("A = 1\n")
    (built / "node/trivet_node/__pycache__/module.pyc").touch()
    assert is_current(built)


def test_a_source_that_has_changed_during_the_build(built):
    (built / SOURCE).write_text("A = 2\n")
    os.utime(built / SOURCE, (0, 0))
    assert not is_current(built)


def test_a_deleted_source(built):
    (built / SOURCE).unlink()
    assert not is_current(built)


def test_wheels_of_another_python_or_system(built):
    complete = built / "build/wheels/complete"
    complete.write_text(f"cpython-310-darwin {complete.read_text().split()[1]}\n")
    assert not is_current(built)


def test_only_tuned_wheels_serve_a_tuned_build(built):
    assert not is_current(built, tuned="1")
    (built / "build/wheels/tuned").touch()
    assert is_current(built, tuned="1")
    assert is_current(built)


def test_the_step_of_the_build_is_shown(built):
    for name, text in (("python", BUILDING_PYTHON), ("deploy/has-compiler.sh", "#!/bin/sh\n")):
        (built / name).write_text(text)
        (built / name).chmod(0o755)
    command = [built / "deploy/wheels.sh", built / "python"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as build:
        assert any(line.endswith(" s  compiling C: 1 of 3 parts done\n") for line in build.stdout)


@pytest.mark.release
@pytest.mark.needs("gcc")
@pytest.mark.timeout(900)
@pytest.mark.skipif(sys.version_info >= (3, 12), reason="the pip of Debian 12 does not run on this Python")
def test_the_pip_of_debian_12_builds_the_dependencies_without_a_cache(built):
    for name in ("deploy/compiled.sh", "deploy/has-compiler.sh"):
        shutil.copy(ROOT / name, built / name)
    (built / "pyproject.toml").write_text(WITHOUT_CODE)
    (built / "setup.py").write_text("import setuptools\nsetuptools.setup()\n")
    venv.create(built / ".venv-compiled", with_pip=True)
    python = built / ".venv-compiled/bin/python"
    subprocess.run([python, "-m", "pip", "install", "--quiet", "pip==23.0.1"], check=True)
    subprocess.run([built / "deploy/compiled.sh", python], env=os.environ | {"PIP_NO_CACHE_DIR": "1"}, check=True)
    assert len(list(built.glob("build/wheels/crcmod-*.whl"))) == 1
    subprocess.run([python, "-c", "import crcmod"], check=True)


@pytest.mark.release
@pytest.mark.timeout(900)
def test_cibuildwheel_installs_what_its_tests_import(tmp_path):
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["cibuildwheel"]
    ignored = shutil.ignore_patterns(".*", "build", "__pycache__", "*.egg-info")
    project = shutil.copytree(ROOT, tmp_path / "project", ignore=ignored)
    venv.create(tmp_path / "venv", with_pip=True)
    programs = tmp_path / "venv/bin"
    packages = [f"{project}[{','.join(settings['test-extras'])}]", *settings["test-requires"]]
    subprocess.run([programs / "pip", "install", "--quiet", "--no-compile", *packages], check=True)
    (command,) = (line for each in settings["overrides"] for line in each["test-command"] if "pytest" in line)
    variables = os.environ | {"PATH": f"{programs}:{os.environ['PATH']}"}
    collect = command.format(project=project) + " --collect-only"
    done = subprocess.run(collect, shell=True, env=variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-5000:] + done.stderr
