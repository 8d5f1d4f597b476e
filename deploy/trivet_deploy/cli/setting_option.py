"""The option `--set NAME=VALUE` of the commands that start nodes."""

import re

from trivet_deploy.admin.queries.sync_view import MODE_SETTING
from trivet_deploy.local.launcher.plan import (
    PLANNED_SETTINGS,
    PlanError,
    setting_options,
)
from trivet_node.config.loading import ConfigError, load_config


def parse_setting(text: str) -> tuple[str, str]:
    """Return the name and value in `NAME=VALUE`. Raises PlanError if nodes would not accept them."""
    name, _, value = text.partition("=")
    if not re.fullmatch(r"[\w-]+", name):
        raise PlanError(f"--set {text}: write it as NAME=VALUE")
    if option := {**PLANNED_SETTINGS, MODE_SETTING: "--sync"}.get(name.lower()):
        raise PlanError(f"--set cannot change {name}: use {option}")
    commands = _command_names() if name.lower() == "rename-command" else []
    try:
        load_config(setting_options([(name, value)]), lambda _: [], commands)
    except ConfigError as error:
        raise PlanError(f"--set {text}: {str(error).splitlines()[-1]}") from error
    return name, value


def _command_names() -> list[str]:
    from trivet_node.commands.table import COMMANDS  # noqa: PLC0415 (all commands of a node: that takes long)

    return [command.name for command in COMMANDS]
