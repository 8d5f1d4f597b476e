"""The image that the tests of containers use."""

import os
import subprocess
from typing import Final

import pytest

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.backends.compose import compose_command

IMAGE: Final = os.environ.get("TRIVET_IMAGE", "trivet:latest")


def docker(*arguments: str) -> str:
    done = subprocess.run(["docker", *arguments], capture_output=True, text=True, check=True, timeout=120)
    return done.stdout.strip()


def has_docker() -> bool:
    """Return whether a Docker engine and Compose are available."""
    try:
        compose_command()
    except LocalServerError:
        return False
    return subprocess.run(["docker", "info"], capture_output=True, check=False).returncode == 0


def require_docker() -> None:
    """Skip the test if there is no Docker engine or no image. In CI, fail instead."""
    problem = ""
    if not has_docker():
        problem = "no Docker engine answers, or there is no docker-compose"
    elif subprocess.run(["docker", "image", "inspect", IMAGE], capture_output=True, check=False).returncode != 0:
        problem = f"there is no image {IMAGE}: `make image` builds it"
    if problem and os.environ.get("CI") == "true":
        pytest.fail(problem)
    if problem:
        pytest.skip(problem)
