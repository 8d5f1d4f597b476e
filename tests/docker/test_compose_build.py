"""The README's commands for Compose in a clone, with the real Dockerfile, no wheels and no layers of earlier runs.

The images' names and the published ports differ from a reader's, and the build compiles only one module.
"""

import os
import re
import shlex
import subprocess
import sys
import uuid
import zipfile

import pytest
import redis

from tests.docker.base_image import DEBIAN, base_image
from tests.support.builds import compile_few_modules
from tests.support.containers import docker, has_docker
from tests.support.manual import examples, run_block
from tests.support.processes import HOST, free_port
from tests.support.tools import NEWER_COMPOSE, ROOT, conda_program, give_up

TIMEOUT_S = 1200
pytestmark = [pytest.mark.release, pytest.mark.timeout(TIMEOUT_S)]

[START] = examples("README.md", "sh", "Run a cluster with Compose")
[SWITCH] = examples("docs/containers.md", "sh", "Switch the image")
NAME = f"trivet-test-build-{os.getpid()}"
PASSWORD = "two words"
PUBLISHED = (*(f"NODE_{n}" for n in range(1, 7)), *(f"SENTINEL_{n}" for n in range(1, 4)))


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    """A new label keeps Docker from using the layers of an earlier run."""
    if not has_docker():
        give_up("no Docker engine answers, or there is no docker-compose")
    dockerfile = f"FROM {base_image(tmp_path_factory.mktemp('base'))}\nLABEL run={(run := uuid.uuid4())}\n"
    subprocess.run(["docker", "build", "--quiet", "--tag", f"{NAME}:base", "-"], input=dockerfile.encode(), check=True)
    yield f"{NAME}:base"
    # A failed build leaves its container.
    docker("container", "prune", "--force", f"--filter=label=run={run}")
    docker("image", "prune", "--all", "--force", f"--filter=label=run={run}")


@pytest.fixture(scope="module")
def origin(tmp_path_factory):
    """A repository with the project's current files. Its branch `older` lacks .gitattributes."""
    directory = tmp_path_factory.mktemp("origin")
    commands = f"""
        git init --quiet --initial-branch main && git config user.name test && git config user.email test@localhost
        git --work-tree {shlex.quote(str(ROOT))} add --all && git checkout-index --all
        sed -Ei 's/trivet:(latest|interpreted)/{NAME}:\\1/' docker-compose.yml deploy/example.env
        git rm --quiet --cached .gitattributes && git commit --quiet --all --message older && git branch older
        git add .gitattributes && git commit --quiet --message current
    """
    run_block(commands, directory)
    return directory


class Clone:
    def __init__(self, directory, base):
        self.directory = directory
        self.ports = {f"{name}_PORT": free_port() for name in PUBLISHED}
        self._compose = shlex.quote(str(conda_program(*NEWER_COMPOSE)))
        # This builder needs no plugin, and prints each step.
        self._variables = {"DOCKER_BUILDKIT": 0, "COMPOSE_PROJECT_NAME": NAME, "TRIVET_BASE": base, **self.ports}

    def run(self, commands):
        commands = commands.replace("docker compose ", f"{self._compose} ")
        output = run_block(commands, self.directory, timeout_s=TIMEOUT_S, **self._variables)
        # pytest prints this if the test fails.
        sys.stdout.write(output)
        return output

    def ask(self, command):
        return self.run(f"docker compose exec -T node-1 {command}").strip()

    def images(self):
        """Return the image of each container."""
        return docker("ps", "--all", "--format={{.Image}}", f"--filter=label=com.docker.compose.project={NAME}").split()

    def accepts(self, service, password):
        try:
            with redis.Redis(HOST, self.ports[f"{service}_PORT"], password=password, retry=None) as client:
                return client.dbsize() >= 0
        except redis.RedisError:
            return False

    def remove(self):
        self.run("docker compose down --volumes --remove-orphans --timeout 0")
        docker("rmi", "--force", "--no-prune", f"{NAME}:interpreted", f"{NAME}:latest")


@pytest.fixture
def clone(tmp_path, base, monkeypatch):
    """Its directory is empty at first."""
    monkeypatch.delenv("TRIVET_IMAGE", raising=False)
    clone = Clone(tmp_path / "my trivet", base)
    clone.directory.mkdir()
    yield clone
    clone.remove()


def test_a_new_clone_on_windows_has_the_line_ends_of_linux(origin, tmp_path):
    files = run_block(f"git clone --quiet -c core.autocrlf=true {origin} clone; git -C clone ls-files --eol", tmp_path)
    assert "w/lf" in files
    assert [line for line in files.splitlines() if "w/crlf" in line] == []


def test_up_compiles_in_a_clone_from_windows_and_a_switch_keeps_the_data(clone, origin):
    """Git leaves CRLF in a clone that has got .gitattributes by a pull."""
    clone.run(f"git clone --quiet -c core.autocrlf=true -c core.symlinks=false --branch older {origin} .")
    clone.run("git pull --quiet --ff-only origin main; find deploy -type f -exec chmod a-x {} +")
    assert b"\r\n" in (clone.directory / "deploy/image/install.sh").read_bytes()
    compile_few_modules(clone.directory)

    output = clone.run(START)
    assert output.endswith("OK\n")
    assert (output.count("COPY . /source"), "Pulling" in output) == (1, False)
    assert re.search(r"\d s  \w", output), "the compilation shows no progress"
    assert clone.images() == [f"{NAME}:latest"] * 11
    assert "(compiled)" in clone.ask("trivet --version")
    assert f"VERSION_CODENAME={DEBIAN}" in clone.ask("cat /etc/os-release")
    assert "trivet_fallbacks:none" in clone.ask("redis-cli info server").splitlines()
    # The base has no bytecode. Without that of the build, each start would compile a hundred modules.
    assert clone.ask("python -c 'import decimal, os; print(os.path.exists(decimal.__cached__))'") == "True"

    example = (clone.directory / "deploy/example.env").read_text().replace("# TRIVET_IMAGE", "TRIVET_IMAGE")
    # As Notepad saves it: the password stands between a byte order mark and a CR, and the last line has no end.
    text = f"TRIVET_PASSWORD={PASSWORD}\n{example}TRIVET_REPLICATION_MODE=sync"
    (clone.directory / ".env").write_text(text, encoding="utf-8-sig", newline="\r\n")
    clone.run(SWITCH)
    assert clone.images() == [f"{NAME}:interpreted"] * 11
    assert "(interpreted)" in clone.ask("trivet --version")
    assert clone.ask("redis-cli -c get greeting") == "hello"
    assert clone.ask("redis-cli config get replication-mode").split() == ["replication-mode", "sync"]
    assert clone.ask("trivet-health") == ""
    assert clone.accepts("NODE_1", PASSWORD)
    assert not clone.accepts("NODE_1", None)
    assert "To compile it: TRIVET_IMAGE=trivet:latest" in clone.run("docker compose logs node-1")


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ("TRIVET_IMAGE=trivet:interpeted", "Cannot build 'trivet:interpeted': set TRIVET_IMAGE to trivet:interpreted"),
        ("TRIVET_IMAGE=trivet:interpreted TRIVET_TUNED=1", "cannot be tuned"),
    ],
)
def test_an_impossible_image_is_refused(base, variables, message):
    mount = f"--volume={ROOT}/deploy/image:/source/deploy/image:ro"
    script = f"! {variables} /source/deploy/image/install.sh 2>&1"
    assert message in docker("run", "--rm", "--network=none", mount, base, "sh", "-c", script)


@pytest.mark.parametrize("libc", ["GLIBC_2", "GLIBC_9"])
def test_wheels_for_a_newer_libc_are_compiled_again(base, tmp_path, libc):
    """The script stops at its next step: apt-get fails, and there is no wheel of pip."""
    program = subprocess.check_output(["docker", "run", "--rm", base, "cat", "/bin/true"])
    with zipfile.ZipFile(tmp_path / "trivet-1-cp311-cp311-linux_any.whl", "w") as wheel:
        wheel.writestr("module.so", program.replace(b"GLIBC_2", libc.encode()))
    script = """
        mkdir build; cp -r /wheels build; ln -s /bin/true deploy/wheels.sh; ln -sf /bin/false /usr/bin/apt-get
        deploy/image/install.sh 2>&1 || true
    """
    mounts = [f"--volume={tmp_path}:/wheels:ro", f"--volume={ROOT}/deploy/image:/source/deploy/image:ro"]
    options = ["--network=none", "--workdir=/source", "--env=TRIVET_IMAGE=trivet:latest", *mounts]
    output = docker("run", "--rm", *options, base, "sh", "-c", script)
    assert ("Compiling needs" in output, "No module named pip" in output) == (libc == "GLIBC_9", libc == "GLIBC_2")
