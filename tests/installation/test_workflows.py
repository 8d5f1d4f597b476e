"""The workflows pass actionlint, and the commands of the release do what their steps say.

No test here runs an action of GitHub. Stand-ins for `docker` and `gh` only record their arguments.
"""

import os
import re
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest
import yaml

from tests.support.tools import ROOT, WORKFLOW_CHECKERS, conda_program

pytestmark = pytest.mark.long

WORKFLOWS = sorted(ROOT.glob(".github/workflows/*.yml"))
JOBS = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]
VERSION = version("trivet")


def actionlint(*files):
    program, shellcheck = (conda_program(*each) for each in WORKFLOW_CHECKERS)
    command = [program, f"-shellcheck={shellcheck}", *files]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


def test_actionlint_finds_nothing():
    done = actionlint(*WORKFLOWS)
    assert done.returncode == 0, done.stdout + done.stderr


def test_actionlint_also_checks_the_commands(tmp_path):
    """It says nothing if it cannot run shellcheck."""
    faulty = tmp_path / "faulty.yml"
    faulty.write_text("on: push\njobs: {a: {runs-on: ubuntu-latest, steps: [run: rm $FILE]}}\n")
    assert "SC2086" in actionlint(faulty).stdout


def test_only_jobs_that_the_owner_has_switched_on_may_write():
    for path in WORKFLOWS:
        workflow = yaml.safe_load(path.read_text())
        assert workflow["permissions"] == {"contents": "read"}
        assert all(name.startswith("publish-") for name, job in workflow["jobs"].items() if "permissions" in job)
    builds = {name for name in JOBS if not name.startswith("publish-")}
    for name in JOBS.keys() - builds:
        variable = name.upper().replace("-", "_")
        assert JOBS[name]["if"] == f"github.ref_type == 'tag' && vars.{variable} == 'true'"
        assert set(JOBS[name]["needs"]) == builds
        assert not any("checkout" in step.get("uses", "") for step in JOBS[name]["steps"])


def run_step(job, name, directory, **variables):
    """Run a step of the release as GitHub does for the tag of this version."""
    [step] = [step for step in JOBS[job]["steps"] if step.get("name") == name]
    programs = directory / "bin"
    programs.mkdir()
    (programs / "python").symlink_to(Path(sys.executable).resolve())
    for program in ("docker", "gh"):
        (programs / program).write_text(f'#!/bin/sh\necho {program} "$@"\n')
        (programs / program).chmod(0o755)
    for file in ("pyproject.toml", "CHANGELOG.md"):
        (directory / file).symlink_to(ROOT / file)
    values = {"VERSION": VERSION, "REGISTRY": "registry.invalid", "TOKEN": "token", "GH_TOKEN": "token"}
    environment = {
        "PATH": f"{programs}:{os.defpath}",
        "GITHUB_ACTOR": "owner",
        "GITHUB_OUTPUT": "output",
        "GITHUB_REF_NAME": f"v{VERSION}",
        "GITHUB_REF_TYPE": "tag",
        "GITHUB_REPOSITORY": "Owner/Trivet",
        "GITHUB_SERVER_URL": "https://example.invalid",
        **{name: values[name] for name in step.get("env", ())},
        **variables,
    }
    command = ["bash", "--noprofile", "--norc", "-e", "-u", "-o", "pipefail", "-c", step["run"]]
    return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(("kind", "name"), [("tag", f"v{VERSION}"), ("branch", "main")])
def test_the_tag_of_the_version_and_a_branch_are_built(tmp_path, kind, name):
    done = run_step(
        "package", "Check that the tag is the version", tmp_path, GITHUB_REF_TYPE=kind, GITHUB_REF_NAME=name
    )
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "output").read_text() == f"version={VERSION}\n"


def test_another_tag_is_refused(tmp_path):
    done = run_step("package", "Check that the tag is the version", tmp_path, GITHUB_REF_NAME=f"v{VERSION}1")
    assert done.returncode == 1
    assert f"pyproject.toml has the version {VERSION}." in done.stdout


def test_the_notes_are_one_section_of_the_changelog_with_absolute_links(tmp_path):
    assert run_step("package", "Take the notes from the changelog", tmp_path).returncode == 0
    notes = (tmp_path / "notes.md").read_text()
    newest = re.split(r"(?m)^## .*\n", (ROOT / "CHANGELOG.md").read_text())[1]
    assert notes == newest.replace("](", f"](https://example.invalid/Owner/Trivet/blob/v{VERSION}/")


def test_a_version_without_notes_is_refused(tmp_path):
    done = run_step("package", "Take the notes from the changelog", tmp_path, VERSION="99.1.0")
    assert done.returncode == 1
    assert "CHANGELOG.md has no section 99.1." in done.stdout


@pytest.mark.skipif(sys.platform != "linux", reason="the bash of macOS is too old for the step")
def test_both_images_get_the_name_of_the_repository(tmp_path):
    done = run_step("publish-image", "Push the images under one name", tmp_path)
    assert done.returncode == 0, done.stderr
    image = f"registry.invalid/owner/trivet:{VERSION}"
    built = [each["architecture"] for each in JOBS["image"]["strategy"]["matrix"]["include"]]
    steps = ("load --input image-{}/image.tar", f"tag trivet {image}-{{}}", f"push {image}-{{}}")
    assert done.stdout.splitlines()[1:] == [
        *(f"docker {step.format(architecture)}" for architecture in built for step in steps),
        f"docker buildx imagetools create --tag {image} {image}-amd64 {image}-arm64",
    ]
    assert "token" not in done.stdout


def test_the_release_gets_the_archives(tmp_path):
    (tmp_path / "dist").mkdir()
    (tmp_path / "dist/a.whl").touch()
    done = run_step("publish-release", "Create the release", tmp_path)
    assert done.stdout.startswith(f"gh release create v{VERSION} dist/a.whl --repo Owner/Trivet "), done.stderr


def test_each_job_pins_its_image():
    """A newer image has another Redis, and CI skips no comparison."""
    assert [path.name for path in WORKFLOWS if "-latest" in path.read_text()] == []
