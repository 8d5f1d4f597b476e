"""Nodes, sentinels and proxies of Trivet, as forks of a process that has imported their code."""

import sys

from trivet_deploy.servers.backends.backend import ProcessBackend, ServerSpec
from trivet_deploy.servers.supervisor.programs import COMMAND, Program

# The mains of the servers, for `Program.entry`.
NODE_ENTRY = "trivet_node.__main__:main"
SENTINEL_ENTRY = "trivet_sentinel.system.process:main"
PROXY_ENTRY = "trivet_proxy.system.process:main"


class TrivetBackend(ProcessBackend):
    name = "trivet"

    def program(self, server: ServerSpec) -> Program:
        entry = PROXY_ENTRY if server.is_proxy else SENTINEL_ENTRY if server.is_sentinel else NODE_ENTRY
        argv = (str(server.config_path), *server.options)
        # Only a new program can preload a library.
        if "LD_PRELOAD" in server.environment:
            entry, argv = COMMAND, (sys.executable, "-P", "-m", entry.partition(".")[0], *argv)
        return Program(server.name, entry, argv, server.log_path, environment=server.environment)
