"""redis-server and valkey-server, from version 7.0 on."""

import os
import re
import shutil
import subprocess

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.backends.backend import ProcessBackend, ServerSpec
from trivet_deploy.servers.backends.trivet import TrivetBackend
from trivet_deploy.servers.supervisor.programs import COMMAND, Program

_OLDEST = (7, 0)
_WITH_SHARD_IDS = (7, 2)


class RedisBackend(ProcessBackend):
    """`program` is a name or a path. Raises LocalServerError if it is missing, too old, or another program."""

    is_trivet = False
    # By default, a primary waits five seconds for further replicas before each full synchronization.
    default_settings = "repl-diskless-sync-delay 0\n"

    def __init__(self, program: str) -> None:
        super().__init__()
        if (path := shutil.which(os.path.expanduser(program))) is None:
            raise LocalServerError(
                f"{program} is not installed. The server is `trivet`, `embedded`, `simulated`, or the name or path of "
                "redis-server or valkey-server"
            )
        self._path = os.path.abspath(path)
        self.name = os.path.basename(path)
        self.version = self._ask_version()
        if self.version < _OLDEST:
            raise LocalServerError(f"{path} has version {self.version[0]}.{self.version[1]}; install 7.0 or later")

    def program(self, server: ServerSpec) -> Program:
        if server.is_proxy:
            return TrivetBackend().program(server)
        mode = ("--sentinel",) if server.is_sentinel else ()
        argv = (self._path, str(server.config_path), *mode, *server.options)
        return Program(server.name, COMMAND, argv, server.log_path, environment=server.environment)

    def has_shard_ids(self) -> bool:
        return self.version >= _WITH_SHARD_IDS

    def _ask_version(self) -> tuple[int, int]:
        command = [self._path, "--version"]
        try:
            done = subprocess.run(
                command, stdin=subprocess.DEVNULL, capture_output=True, timeout=self.timeout_s, check=False
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise LocalServerError(f"cannot run {self._path}: {error}") from error
        if found := re.search(rb"\bv=(\d+)\.(\d+)", done.stdout):
            return int(found[1]), int(found[2])
        printed = (done.stdout + done.stderr).decode(errors="replace").strip()[:200]
        raise LocalServerError(f"{self._path} is neither redis-server nor valkey-server: --version prints {printed!r}")
