"""Three hosts on which the commands of docs/production.md run. A container with its own address stands for each.

A SystemdHost boots a real systemd, and runs the commands unchanged. A DockerHost shares this machine's engine, so its
commands get that container's network for the host's, and a temporary directory for the root of the file system.
"""

import os
import re
import shutil
import subprocess

from tests.support.containers import IMAGE, docker
from tests.support.manual import ROOT, examples
from tests.support.processes import wait_until

DESCRIBE, LOAD = examples("docs/production.md", "sh", "Describe the hosts")
FOR_DOCKER, FOR_SYSTEMD = examples("docs/production.md", "sh", "Install for Docker", "Install for systemd")
CONFIGURE = examples("docs/production.md", "sh", "Write the configuration")
PREPARE_DOCKER, *START_DOCKER = examples("docs/production.md", "sh", "Start with Docker")
START_SYSTEMD = examples("docs/production.md", "sh", "Start with systemd")
RESTART_DOCKER, RESTART_SYSTEMD = examples("docs/production.md", "sh", "Maintain a host")[0].splitlines()
COPY_CERTIFICATES, NAME_CERTIFICATES = examples("docs/production.md", "sh", "Add certificates")
STOP, TAKE_STEP = examples("docs/security.md", "sh", "Switch a running system to TLS")
STOP_DOCKER, STOP_SYSTEMD = STOP.splitlines(keepends=True)
# In the order of the guide's blocks.
FORMS = ("cluster", "proxies")
PASSWORD = "0a1b2c3d4e5f"
SYSTEMD_IMAGE = f"{IMAGE}-systemd"
_SYSTEMD_DOCKERFILE = f"""
FROM {IMAGE}
USER root
RUN apt-get update -qq && apt-get install -qq --no-install-recommends systemd && rm -r /etc/trivet
RUN sed -i -E '/^(trivet|redis|valkey):/d' /etc/passwd /etc/shadow /etc/group /etc/gshadow
ENV container=docker
"""
# systemd needs to write to the container's own control group, which Docker mounts read-only.
_BOOT = "umount -R /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup && exec /lib/systemd/systemd"
# `ip link set eth0 up` or `down`, by SIOCSIFFLAGS. The image has no `ip`.
_SET_LINK = "import fcntl, socket, struct; fcntl.ioctl(socket.socket(), 0x8914, struct.pack('16sH22x', b'eth0', {:d}))"


def build_systemd_image():
    command = ["docker", "build", "--quiet", "--network", "host", "--tag", SYSTEMD_IMAGE, "-"]
    subprocess.run(command, input=_SYSTEMD_DOCKERFILE, text=True, check=True, timeout=600)


class Host:
    def __init__(self, network, letter, directory):
        self.network = network
        self.name = f"{network}-{letter}"
        self.root = directory / letter

    def set_up(self, form, authority=None):
        """Follow the guide on an empty host, until its servers have started. With an `authority`, they use TLS."""
        # Debian has this line in /etc/hosts.
        own_name = f"--add-host={self.name}:127.0.1.1"
        self._create(
            "--name", self.name, own_name, "--network", self.network, "--no-healthcheck", "--cap-add", "NET_ADMIN"
        )
        variables = f"HOST={self.name} PASSWORD={PASSWORD}\n"
        self._run(variables + DESCRIBE + LOAD + self.INSTALL, check=True)
        if authority:
            self.copy_certificates(authority)
            self.run(NAME_CERTIFICATES)
        self.run(CONFIGURE[FORMS.index(form)] + self.START[FORMS.index(form)])

    def copy_certificates(self, authority, *also_trusted):
        """Give the host a new certificate, which has only its name."""
        issued = authority.issue_cert(self.name)
        trusted = [each.cert_pem for each in (authority, *also_trusted)]
        commands = "CERTIFICATES=/etc/trivet; umask 077\n"
        for name, parts in {
            "ca.crt": trusted,
            "tls.crt": issued.cert_chain_pems,
            "tls.key": [issued.private_key_pem],
        }.items():
            commands += f"echo '{b''.join(part.bytes() for part in parts).decode()}' >$CERTIFICATES/{name}\n"
        self.run(commands + COPY_CERTIFICATES)

    def take_tls_step(self, form, step):
        change = TAKE_STEP.strip() + (" --proxy" if form == "proxies" else "")
        self.run(f"{self.STOP}STEP={step}\n{change}\n{self.START[FORMS.index(form)]}")

    def run(self, commands, *, check=True):
        """Run commands of the guide in a new shell, and return their output."""
        return self._run(LOAD + commands, check)

    def _run(self, commands, check):
        command = self._shell(re.sub(r"\bhost-(?=[abc]\b)", f"{self.network}-", commands))
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False
        )
        assert done.returncode == 0 or not check, f"{commands}\n{done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def send(self, directory, target):
        """Copy a directory to another host, as `scp -r` does."""
        archive = subprocess.check_output(self._shell(f"tar -c -C {directory} ."), timeout=120)
        subprocess.run(target._shell(f"tar -x -C {directory}"), input=archive, check=True, timeout=120)

    def set_link(self, *, is_up):
        """Plug or pull the cable. The host's servers still reach each other, and no connection is closed."""
        docker("exec", "--user", "root", self.name, "python3", "-ISc", _SET_LINK.format(is_up))


class DockerHost(Host):
    INSTALL = FOR_DOCKER
    START = tuple(PREPARE_DOCKER + each for each in START_DOCKER)
    STOP = STOP_DOCKER
    RESTART = RESTART_DOCKER

    def _create(self, *options):
        for directory in ("usr/local/bin", "etc/cron.daily"):
            (self.root / directory).mkdir(parents=True)
        docker("run", "--detach", *options, "--entrypoint", "sleep", IMAGE, "infinity")

    def _shell(self, commands):
        commands = re.sub(r"/(etc|var|usr/local)/", rf"{self.root}\g<0>", commands)
        commands = commands.replace("--network host", f"--network container:{self.name}")
        path = f"PATH={self.root}/usr/local/bin:{os.environ['PATH']}"
        return ["env", path, "sh", "-ec", commands.replace("trivet:latest", IMAGE)]

    def _containers(self):
        return docker("ps", "--all", "--format", "{{.Names}}", "--filter", f"name={self.name}-").split()

    def logs(self):
        return self._run("".join(f"echo {each}; docker logs {each} 2>&1\n" for each in self._containers()), check=False)

    def remove(self):
        docker("rm", "--force", "--volumes", *self._containers(), self.name)
        shutil.rmtree(self.root, ignore_errors=True)


class SystemdHost(Host):
    INSTALL = FOR_SYSTEMD
    START = START_SYSTEMD
    STOP = STOP_SYSTEMD
    RESTART = RESTART_SYSTEMD

    def _create(self, *options):
        options += ("--cgroupns", "private", "--cap-add", "SYS_ADMIN", "--security-opt", "apparmor=unconfined")
        options += ("--tmpfs", "/run", "--tmpfs", "/sys/fs/cgroup")
        options += ("--volume", f"{ROOT}/deploy/systemd:/clone/deploy/systemd:ro", "--workdir", "/clone")
        docker("run", "--detach", *options, "--entrypoint", "sh", SYSTEMD_IMAGE, "-c", _BOOT)
        wait_until(lambda: self._run("systemctl is-active multi-user.target", False) == "active\n", 120, "a boot")

    def _shell(self, commands):
        return ["docker", "exec", "-ie", "PATH=/usr/local/bin:/usr/sbin:/usr/bin", self.name, "sh", "-ec", commands]

    def switch_off(self):
        self.set_link(is_up=False)
        docker("kill", self.name)

    def switch_on(self):
        docker("start", self.name)

    def logs(self):
        return self._run("journalctl --no-hostname --unit 'trivet-*'", check=False)

    def remove(self):
        docker("rm", "--force", "--volumes", self.name)
