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


@pytest.mark.linux("the sed of the image")
@pytest.mark.parametrize("variable", ["TRIVET_PASSWORD_FILE", "REDIS_PASSWORD_FILE"])
@pytest.mark.parametrize("text", ["two wörds ", "two wörds \n", "\ufefftwo wörds \r\n\r\n", "\r\n", None])
def test_redis_cli_of_the_image_reads_the_password_from_a_file(tmp_path, variable, text):
    if text is not None:
        (tmp_path / "secret").write_bytes(text.encode())
    script = (Path(__file__).parents[4] / "deploy/image/redis-cli.sh").read_text()
    command = ["sh", "-c", script.replace('redis-cli "$@"', 'printf %s "$REDISCLI_AUTH"')]
    variables = {"PATH": os.defpath, variable: str(tmp_path / "secret")}
    done = subprocess.run(command, env=variables, capture_output=True, encoding="utf-8", check=False)
    is_usable = bool(text and text.strip())
    assert (done.stdout, "missing or empty" in done.stderr) == ("two wörds " * is_usable, not is_usable)
