"""The entry point of the image, with directories of a test in the places of /data and /etc/trivet."""

import os
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

import pytest

from tests.support.tools import ROOT
from trivet_deploy.model import container
from trivet_wire.process.linux import IS_PORTABLE

if IS_PORTABLE:
    # It imports setproctitle, after which a fork crashes on macOS.
    pytest.skip("needs Linux, for the entry point of the image", allow_module_level=True)

from trivet_deploy.cli import container as entry_point


class Volume:
    def __init__(self, directory: Path, templates: Path = ROOT / "deploy/image") -> None:
        self.directory = directory
        self.templates = templates

    @contextmanager
    def mounted(self, **variables):
        with (
            mock.patch.multiple(entry_point, DATA=self.directory, TEMPLATES=self.templates),
            mock.patch.object(container, "USERS_FILE", str(self.directory / "saved-users.acl")),
            mock.patch.dict(os.environ, variables, clear=True),
        ):
            yield

    def arguments(self, program: str, *arguments: str, **variables: str) -> list[str]:
        """Prepare the files as a start of the container does. Return the arguments of `trivet PROGRAM`."""
        with self.mounted(**variables):
            return getattr(entry_point, f"{program}_arguments")(*arguments)
