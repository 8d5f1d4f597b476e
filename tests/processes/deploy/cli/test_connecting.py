"""All commands for running clusters connect by TLS if the command line says so."""

import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from click.testing import CliRunner

from tests.support.certificates import Certificates
from tests.support.cluster_processes import PATIENT, start_node
from tests.support.commands import run_trivet
from tests.support.processes import HOST, TRIVET, free_port
from trivet_deploy.cli.hotkeys import hotkeys

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    return Certificates(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory, certificates: Certificates) -> Iterator[list[str]]:
    """The addresses for TLS of three empty nodes. They have no other ports."""
    ports = [free_port() for _ in range(3)]
    with ExitStack() as running:
        for port in ports:
            options = (*certificates.options(port), "--tls-cluster", "yes", "--tls-replication", "yes")
            options += ("--cluster-secret", "sesame", *PATIENT)
            running.enter_context(start_node(tmp_path_factory.mktemp("node"), *options))
        yield [f"{HOST}:{port}" for port in ports]


def with_tls(certificates: Certificates, *arguments: str) -> list[str]:
    files = {"--cacert": certificates.authority, "--cert": certificates.certificate, "--key": certificates.key}
    return [*arguments, "--tls", *(str(part) for option in files.items() for part in option)]


def test_commands_by_tls(nodes: list[str], certificates: Certificates) -> None:
    def trivet(*arguments: str) -> str:
        done = run_trivet(*with_tls(certificates, *arguments))
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    assert "a cluster of 2 nodes" in trivet("form", *nodes[:2], "--replicas", "0")
    assert "done" in trivet("cluster", "add-node", nodes[2], nodes[0], "--yes")
    assert "done" in trivet("cluster", "rebalance", nodes[1], "--weight", f"{nodes[0]}=2", "--yes")
    assert "done" in trivet("cluster", "remove-node", nodes[2], nodes[0], "--yes")
    assert "2 nodes" in trivet("hotkeys", nodes[0], "--seconds", "0.1")
    command = [*TRIVET, *with_tls(certificates, "watch", nodes[0])]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as watching:
        assert watching.stdout is not None
        try:
            assert watching.stdout.readline().startswith("watching 2 nodes")
            watching.send_signal(signal.SIGINT)
            assert watching.wait(20) == 0
        finally:
            watching.kill()


@pytest.mark.parametrize("arguments", [["cluster", "rebalance"], ["hotkeys"], ["watch"], ["form", "--replicas", "0"]])
def test_a_wrong_address_is_an_error(arguments: list[str]) -> None:
    done = run_trivet(*arguments, "nowhere")
    assert done.returncode == 2
    assert "nowhere" in done.stderr


@pytest.mark.parametrize(
    ("options", "problem"),
    [(["--cacert"], "need --tls"), (["--key"], "need --tls"), (["--tls", "--key"], "needs --cert")],
)
def test_a_file_without_use_is_an_error(options: list[str], problem: str, certificates: Certificates) -> None:
    """Without --tls, the client would wait in vain for an answer from a port for TLS."""
    result = CliRunner().invoke(hotkeys, [f"{HOST}:1", *options, str(certificates.authority)])
    assert result.exit_code == 2
    assert problem in result.output
