"""Which variables give the tools their password."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.parametrize("variable", ["REDIS_PASSWORD", "VALKEY_PASSWORD"])
@pytest.mark.parametrize(("is_in_image", "password"), [(True, "word"), (False, "None")])
def test_tools_send_the_password_of_other_images_only_in_the_image(variable, is_in_image, password):
    lines = (Path(__file__).parents[4] / "deploy/image/Dockerfile").read_text().splitlines()
    image = dict(word.split("=") for line in lines if line.startswith("ENV TRIVET") for word in shlex.split(line)[1:])
    tool = (
        "import click; from trivet_deploy.cli.connecting import client_options, connection_options;"
        "click.command('tool')(connection_options(lambda **given: print(client_options(**given).password)))()"
    )
    variables = os.environ | {"REDISCLI_AUTH": "", "TRIVET_PASSWORD": "", variable: "word"}
    variables |= image if is_in_image else {}
    assert subprocess.check_output([sys.executable, "-c", tool], env=variables, text=True).strip() == password
