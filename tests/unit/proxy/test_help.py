"""`trivet proxy --help`."""

from trivet_proxy.config.settings import Config, apply_setting
from trivet_proxy.system.process import main


def test_the_help_shows_the_defaults_as_they_can_be_set(capsys):
    assert main(["--help"]) == 0
    rows = [line.split() for line in capsys.readouterr().out.splitlines() if line.startswith("  --")]
    assert ["--hold-timeout", "30000"] in rows
    config = Config()
    for name, *values in rows:
        apply_setting(config, name.removeprefix("--"), values or [""])
    assert config == Config()
