"""Python names, their signatures, and the commands and flags of `trivet`."""

import json
import re

import click
import pytest

import trivet_wire
from tests.releases import public_names
from tests.releases.versions import CHECKOUT, RELEASES, cases, install, output_of

pytestmark = pytest.mark.long


def test_names_and_flags_of_a_release_still_exist(release, tmp_path):
    imported = output_of(*release.python, "-c", "import trivet_wire; print(trivet_wire.__file__)")
    assert imported.startswith(str(release.root))
    offered = tmp_path / "offered.json"
    offered.write_text(output_of(*release.python, public_names.__file__))
    assert "get" in json.loads(offered.read_text())["names"]["trivet_client:ClusterClient"]["members"]
    broken = output_of(*CHECKOUT.python, public_names.__file__, offered)
    if broken:
        pytest.fail(broken, pytrace=False)


def wire_modules(version):
    return {path.stem for path in (version.root / "wire/trivet_wire").glob("[!_]*.py")}


def test_the_manual_lists_each_module_of_trivet_wire_0_8_and_only_modules_that_exist():
    assert {"slots"} <= wire_modules(install("0.8")) <= public_names.public_wire_modules() <= wire_modules(CHECKOUT)


def test_a_new_module_of_trivet_wire_is_not_public(tmp_path, monkeypatch):
    (tmp_path / "new_helper.py").write_text("def assist(): ...\n")
    monkeypatch.setattr(trivet_wire, "__path__", [*trivet_wire.__path__, str(tmp_path)])
    modules = {path.partition(":")[0] for path, _ in public_names.public_objects()}
    assert "trivet_wire.slots" in modules
    assert "trivet_wire.new_helper" not in modules


# Release 0.1 has no plugin.
@pytest.mark.parametrize("name", cases(RELEASES[1:]))
def test_fixtures_and_options_for_pytest_still_exist(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")

    def offered_by(version):
        command = [*version.python, "-m", "pytest", "-p", "trivet_deploy.pytest_plugin", "--color=no"]
        text = "".join(output_of(*command, flag) for flag in ("--help", "--fixtures", "--markers"))
        return set(re.findall(r"^ {0,2}((?:--|@pytest.mark.)?trivet[\w-]+)", text, re.M))

    old = offered_by(install(name))
    assert {"trivet_server", "--trivet-replicas", "@pytest.mark.trivet_cluster"} <= old
    assert old - offered_by(CHECKOUT) == set()


@pytest.mark.parametrize(
    ("changed", "is_compatible"),
    [
        (lambda key, count=1, more=2, *, wait=False: None, True),
        (lambda key, count=1, **options: None, False),
        (lambda name, count=1, *, wait=False: None, False),
        (lambda key, count, *, wait=False: None, False),
        (lambda key, more=2, count=1, *, wait=False: None, False),
        (lambda key, *, count=1, wait=False: None, False),
        (lambda key, count=1: None, False),
    ],
)
def test_the_check_notices_changed_signatures(changed, is_compatible):
    def pop(key, count=1, *, wait=False): ...

    pop.__module__ = "trivet_client"
    assert (not list(public_names.broken_uses("pop", public_names.describe(pop), changed))) == is_compatible


def test_the_check_notices_changed_commands():
    old = click.Command("up", params=[click.Option(["--dir"]), click.Argument(["host"])])
    new = click.Command("up", params=[click.Option(["--directory"], required=True)])
    assert list(public_names.broken_commands(*map(public_names.describe_commands, (old, new)))) == [
        "trivet --dir VALUE is missing",
        "trivet requires --directory",
        "trivet does not take 1 to 1 arguments",
    ]
