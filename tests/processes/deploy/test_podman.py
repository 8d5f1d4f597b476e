"""The Compose files and the health check assume nothing that only Docker has."""

import subprocess

import pytest

from tests.support.tools import ROOT

pytestmark = pytest.mark.linux("the health check of the image")
FORM = "trivet-entrypoint form node-1:6379"
WATCH = "trivet form --watch node-1:6379"


@pytest.mark.long
@pytest.mark.parametrize("directory", [".", "deploy/proxy", "examples/compose"])
def test_the_services_suit_podman(directory):
    yaml = pytest.importorskip("yaml")
    for name, service in yaml.safe_load((ROOT / directory / "docker-compose.yml").read_text())["services"].items():
        # podman-compose ignores `replicas` without this mode.
        assert "deploy" not in service or service["deploy"].get("mode") == "replicated", name
        # Podman's default format of images has no health check.
        assert service["healthcheck"].keys() & {"test", "disable"}, name
        # With SELinux, a container may read a file of the host only if that has its label.
        assert all(each.endswith(",z") for each in service.get("volumes", ()) if each.startswith(".")), name


@pytest.mark.parametrize("init", ["docker-init", "podman-init", "catatonit"])
@pytest.mark.parametrize(("child", "status"), [(FORM, 1), (WATCH, 0)])
def test_the_health_check_judges_the_child_of_an_init(tmp_path, init, child, status):
    files = {
        "1/comm": f"{init}\n",
        "1/cmdline": f"/run/{init} -- trivet-entrypoint sh -c {FORM} && exec {WATCH} ",
        "1/task/1/children": "2 ",
        "2/cmdline": f"python /opt/trivet/bin/{child} ",
    }
    assert health_status(tmp_path, files) == status


@pytest.mark.parametrize(
    ("command", "status"),
    [
        ("python /opt/trivet/bin/trivet-entrypoint redis-server --appendonly yes", 1),
        ("python /opt/trivet/bin/docker-entrypoint.sh --appendonly yes", 1),
        ("sh /usr/local/bin/docker-entrypoint.sh", 0),
        ("sleep 60", 0),
    ],
)
def test_a_container_is_not_healthy_before_the_entry_point_has_started_its_program(tmp_path, command, status):
    assert health_status(tmp_path, {"1/comm": "python\n", "1/cmdline": f"{command} "}) == status


def health_status(tmp_path, files):
    """Run the health check with these files in place of /proc."""
    for name, text in files.items():
        path = tmp_path / "proc" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text.replace(" ", "\0") if name.endswith("cmdline") else text)
    script = (ROOT / "deploy/image/health.sh").read_text().replace("/proc/", "proc/")
    return subprocess.run(["sh", "-c", script], cwd=tmp_path, check=False).returncode
