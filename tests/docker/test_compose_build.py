"""In a fresh clone, `up` builds the image once, and pulls nothing: with version 1 of Compose, and with a later one."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.tools import NEWER_COMPOSE, ROOT, conda_program
from trivet_deploy.servers.backends.compose import compose_command

pytestmark = [pytest.mark.release, pytest.mark.alone]


@pytest.mark.parametrize("is_newer", [False, True], ids=["installed", "newer"])
def test_the_image_is_built_once(tmp_path: Path, is_newer: bool) -> None:
    """The image has another name here, and a Dockerfile that does not compile."""
    require_docker()
    name = f"trivet-test-build-{os.getpid()}"
    (tmp_path / "docker-compose.yml").write_text((ROOT / "docker-compose.yml").read_text().replace(IMAGE, name))
    (tmp_path / "deploy/image").mkdir(parents=True)
    (tmp_path / "deploy/image/Dockerfile").write_text(f"FROM {IMAGE}\nLABEL build={name}\n")
    compose = [*([conda_program(*NEWER_COMPOSE)] if is_newer else compose_command()), "--project-name", name]

    def run(*arguments: str) -> subprocess.CompletedProcess[str]:
        # This builder needs no plugin, and prints each step.
        variables = {**os.environ, "DOCKER_BUILDKIT": "0"}
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        return subprocess.run([*compose, *arguments], cwd=tmp_path, env=variables, check=False, timeout=300, **output)

    try:
        done = run("up", "--no-start")
        assert done.returncode == 0, done.stdout
        assert done.stdout.count(f"LABEL build={name}") == 1, done.stdout
        assert "Pulling" not in done.stdout
        assert len(docker("ps", "--all", "--quiet", f"--filter=ancestor={name}").split()) == 10
    finally:
        run("down", "--volumes", "--timeout", "0")
        subprocess.run(["docker", "rmi", name], capture_output=True, check=False)
