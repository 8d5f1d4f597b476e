"""Runs the commands for backups in the test's process."""

from click.testing import CliRunner

from tests.support.processes import HOST, ServerProcess
from trivet_deploy import LocalCluster
from trivet_deploy.cli.group import trivet as group


def trivet(*arguments: object, status: int = 0) -> str:
    result = CliRunner().invoke(group, list(map(str, arguments)), catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result.output


def ports(servers: LocalCluster | ServerProcess) -> list[int]:
    if isinstance(servers, ServerProcess):
        return [servers.port]
    return [node.port for node in servers.nodes if node.role == "primary" and node.state == "running"]


def at(servers: LocalCluster | ServerProcess) -> str:
    return f"{HOST}:{ports(servers)[0]}"
