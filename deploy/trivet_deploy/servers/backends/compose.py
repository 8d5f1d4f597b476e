"""Finds the command for Docker Compose."""

import shutil
import subprocess

from trivet_deploy.errors import LocalServerError


def compose_command() -> list[str]:
    """Return version 2, a plugin of docker, or version 1, a program. Raises LocalServerError without either."""
    if shutil.which("docker") is None:
        raise LocalServerError("docker is not installed")
    if subprocess.run(["docker", "compose", "version"], capture_output=True, check=False).returncode == 0:
        return ["docker", "compose"]
    if shutil.which("docker-compose") is None:
        raise LocalServerError("docker-compose is not installed")
    return ["docker-compose"]
