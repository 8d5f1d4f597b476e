"""`trivet cluster check` names the command that compiles this installation only for nodes that run it."""

import sys

import pytest

from tests.support.fleets import fleet
from trivet_deploy.cli import check


@pytest.mark.parametrize(("python", "is_own"), [(sys.executable, True), ("/opt/other/bin/python", False)])
def test_only_the_installation_of_the_nodes_is_to_be_compiled(monkeypatch, capsys, python, is_own):
    monkeypatch.setattr(check, "interpreted_notice", lambda: "To compile it: make")
    check._show(fleet(0, trivet_build="interpreted", executable=python), [])
    notice = capsys.readouterr().out.splitlines()[-1]
    assert notice.startswith("Interpreted nodes: 6.")
    assert ("To compile it: make" in notice, "log" in notice) == (is_own, not is_own)
