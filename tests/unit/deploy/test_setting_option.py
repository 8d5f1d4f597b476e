"""The refusal of a `--set` recommends only options that the command has."""

import pytest
from click.testing import CliRunner

from trivet_deploy.cli.run import run


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("port", "use --port"),
        ("cluster-enabled", "use --no-cluster or --cluster"),
        ("tls-port", "only `trivet up` has --tls"),
    ],
)
def test_the_advice_of_trivet_run(name, advice):
    result = CliRunner().invoke(run, ["--set", f"{name}=1", "true"])
    assert (result.exit_code, result.output) == (1, f"Error: --set cannot change {name}: {advice}\n")
