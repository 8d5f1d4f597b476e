"""An application that the real PyInstaller has frozen starts its embedded store."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.support.tools import ROOT

pytestmark = pytest.mark.long

APPLICATION = """
import socket, sys, trivet_deploy
with open("starts", "a") as starts:
    starts.write("x")
with trivet_deploy.embedded("data") as store, socket.create_connection((store.host, store.port)) as sock:
    sock.sendall(b"EVAL \\"return cjson.encode({redis.call('INCR', 'runs')})\\" 0\\r\\nCOMMAND DOCS GET\\r\\nQUIT\\r\\n")
    replies = sock.makefile("rb").read().split()
print(sys.frozen, replies[1].decode(), b"summary" in replies)
"""  # noqa: E501


@pytest.mark.release
@pytest.mark.whole_path
@pytest.mark.timeout(900)
def test_a_frozen_application_keeps_its_data(tmp_path):
    (tmp_path / "shop.py").write_text(APPLICATION)
    # PyInstaller cannot follow an editable installation, and would bundle much of what else the tests need.
    unwanted = shutil.ignore_patterns(".*", "build", "tests", "__pycache__", "*.egg-info")
    source, python = shutil.copytree(ROOT, tmp_path / "source", ignore=unwanted), tmp_path / "venv/bin/python"
    variables = os.environ | {"PYINSTALLER_CONFIG_DIR": str(tmp_path / "cache")}
    for command in (
        [sys.executable, "-m", "venv", "--without-pip", "venv"],
        [sys.executable, "-m", "pip", f"--python={python}", "install", "-q", "--no-compile", source, "pyinstaller"],
        [python, "-m", "PyInstaller", "--log-level=WARN", "--onefile", "shop.py"],
    ):
        subprocess.run(command, cwd=tmp_path, env=variables, check=True)
    program = tmp_path / "dist/shop"
    for runs in (1, 2):
        output = subprocess.check_output([program], cwd=tmp_path, env={"TMPDIR": str(tmp_path)}, text=True)
        assert output == f"True [{runs}] True\n"
    assert (tmp_path / "starts").read_text() == "xx"
    assert [each.name for each in (tmp_path / "data").iterdir()] == ["dump.rdb"]
