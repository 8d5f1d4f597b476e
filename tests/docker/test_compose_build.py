"""The README's commands for Compose in a clone, with the real Dockerfile, no wheels and no layers of earlier runs.

The images' names and the published ports differ from a reader's, and only one nightly case compiles all modules.
"""

import os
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
from tests.support.processes import HOST, free_port, wait_until
from tests.support.tools import NEWER_COMPOSE, ROOT, conda_program, give_up
from trivet_deploy.servers.backends.compose import compose_command

TIMEOUT_S = 3600
pytestmark = [pytest.mark.release, pytest.mark.alone, pytest.mark.timeout(TIMEOUT_S)]

CHOOSE, START = examples("README.md", "sh", "Run a cluster with Compose")[0].split("\n", 1)
[SWITCH] = examples("docs/containers.md", "sh", "Switch the image")
NAME = f"trivet-test-build-{os.getpid()}"
PASSWORD = "two words"
PROXY = "docker-compose --env-file .env -f deploy/proxy/docker-compose.yml"
PUBLISHED = ("PROXY", *(f"NODE_{n}" for n in range(1, 7)), *(f"SENTINEL_{n}" for n in range(1, 4)))
each_compose = pytest.mark.parametrize("compose", ["installed", "newer"])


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
        sed -Ei 's/trivet:(latest|interpreted)/{NAME}:\\1/' {{.,deploy/proxy}}/docker-compose.yml deploy/example.env
        git rm --quiet --cached .gitattributes && git commit --quiet --all --message older && git branch older
        git add .gitattributes && git commit --quiet --message current
    """
    run_block(commands, directory)
    return directory


class Clone:
    def __init__(self, directory, compose, base):
        self.directory = directory
        self.ports = {f"{name}_PORT": free_port() for name in PUBLISHED}
        self._compose = shlex.join([str(conda_program(*NEWER_COMPOSE))] if compose == "newer" else compose_command())
        # This builder needs no plugin, and prints each step.
        self._variables = {"DOCKER_BUILDKIT": 0, "COMPOSE_PROJECT_NAME": NAME, "TRIVET_BASE": base, **self.ports}

    def run(self, commands):
        commands = commands.replace("docker-compose ", f"{self._compose} ")
        output = run_block(commands, self.directory, timeout_s=TIMEOUT_S, **self._variables)
        # pytest prints this if the test fails.
        sys.stdout.write(output)
        return output

    def ask(self, command):
        return self.run(f"docker-compose exec -T node-1 {command}").strip()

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
        self.run("docker-compose down --volumes --remove-orphans --timeout 0")
        docker("rmi", "--force", "--no-prune", f"{NAME}:interpreted", f"{NAME}:latest")


@pytest.fixture
def clone(tmp_path, compose, base, monkeypatch):
    """Its directory is empty at first."""
    monkeypatch.delenv("TRIVET_IMAGE", raising=False)
    clone = Clone(tmp_path / "my trivet", compose, base)
    clone.directory.mkdir()
    yield clone
    clone.remove()


def test_a_new_clone_on_windows_has_the_line_ends_of_linux(origin, tmp_path):
    files = run_block(f"git clone --quiet -c core.autocrlf=true {origin} clone; git -C clone ls-files --eol", tmp_path)
    assert "w/lf" in files
    assert [line for line in files.splitlines() if "w/crlf" in line] == []


@pytest.mark.nightly(but_first=1)
@each_compose
@pytest.mark.parametrize("branch", ["older", "main"])
def test_a_clone_from_windows_builds_and_starts(clone, origin, branch):
    """Git leaves CRLF in a clone that has got .gitattributes by a pull."""
    clone.run(f"git clone --quiet -c core.autocrlf=true -c core.symlinks=false --branch {branch} {origin} .")
    if branch == "older":
        clone.run("git pull --quiet --ff-only origin main; find deploy -type f -exec chmod a-x {} +")
    assert (b"\r\n" in (clone.directory / "deploy/image/install.sh").read_bytes()) == (branch == "older")
    clone.run(CHOOSE)
    settings = clone.directory / ".env"
    # As Notepad saves it: the password stands between a byte order mark and a CR, and the last line has no end.
    text = f"TRIVET_PASSWORD={PASSWORD}\n{settings.read_text()}TRIVET_REPLICATION_MODE=sync"
    settings.write_text(text, encoding="utf-8-sig", newline="\r\n")

    assert clone.run(START).endswith("OK\n")
    assert "(interpreted)" in clone.ask("trivet --version")
    assert clone.ask("redis-cli config get replication-mode").split() == ["replication-mode", "sync"]
    assert clone.ask("trivet-health") == ""
    # The base has no bytecode. Without that of the build, each start would compile a hundred modules.
    assert clone.ask("python -c 'import decimal, os; print(os.path.exists(decimal.__cached__))'") == "True"
    assert clone.accepts("NODE_1", PASSWORD)
    assert not clone.accepts("NODE_1", None)
    assert "To compile it: TRIVET_IMAGE=trivet:latest" in clone.run("docker-compose logs node-1")
    clone.remove()

    # These servers read their configuration files from the clone.
    assert "Pulling" not in clone.run(f"{PROXY} up -d")
    assert clone.images() == [f"{NAME}:interpreted"] * 7
    wait_until(lambda: clone.accepts("PROXY", PASSWORD), 120.0, "the proxy serves")
    assert not clone.accepts("PROXY", None)


@pytest.mark.nightly(but_first=1)
@pytest.mark.parametrize("compose", ["newer"])
@pytest.mark.parametrize("modules", ["few", "all"])
def test_the_default_compiles_and_a_switch_keeps_the_data(clone, origin, modules):
    clone.run(f"git clone --quiet {origin} .")
    if modules == "few":
        compile_few_modules(clone.directory)
    assert "Compiled in " in clone.run(START)
    assert f"VERSION_CODENAME={DEBIAN}" in clone.ask("cat /etc/os-release")
    assert "trivet_fallbacks:none" in clone.ask("redis-cli info server").splitlines()
    # The first switch is that of a reader who forgets to build.
    for commands, tag, build in (
        (f"{CHOOSE}\ndocker-compose up -d\ndocker-compose up form", "interpreted", "(interpreted)"),
        (f"sed -i /^TRIVET_IMAGE/d .env\n{SWITCH}", "latest", "(compiled)"),
    ):
        assert clone.ask(f"redis-cli -c set before {tag}") == "OK"
        clone.run(commands)
        assert clone.images() == [f"{NAME}:{tag}"] * 11
        assert build in clone.ask("trivet --version")
        assert [clone.ask(f"redis-cli -c get {key}") for key in ("greeting", "before")] == ["hello", tag]


@pytest.mark.nightly(but_first=1)
@each_compose
def test_up_builds_once_and_refuses_an_unknown_tag(clone, origin):
    clone.run(f"git clone --quiet {origin} .\n{CHOOSE}")
    output = clone.run(f"! TRIVET_IMAGE={NAME}:interpeted docker-compose up -d")
    assert f"Cannot build '{NAME}:interpeted': set TRIVET_IMAGE to trivet:interpreted" in output
    assert "cannot be tuned" in clone.run("! docker-compose build --build-arg TRIVET_TUNED=1")
    assert clone.images() == []
    output = clone.run("docker-compose up -d")
    assert output.count("COPY . /source") == 1
    assert "Pulling" not in output
    assert clone.images() == [f"{NAME}:interpreted"] * 11
    # The guide advises `create`, because with Compose 1, `up --no-start` waits for `form` forever.
    clone.run("docker-compose down --timeout 0\ndocker-compose create")
    assert clone.images() == [f"{NAME}:interpreted"] * 11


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
