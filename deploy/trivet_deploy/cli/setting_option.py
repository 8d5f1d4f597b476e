"""The option `--set NAME=VALUE` of the commands that start nodes."""

import re

import click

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
        raise PlanError(f"--set cannot change {name}: {_advice(option)}")
    commands = _command_names() if name.lower() == "rename-command" else []
    try:
        load_config(setting_options([(name, value)]), lambda _: [], commands)
    except ConfigError as error:
        raise PlanError(f"--set {text}: {str(error).splitlines()[-1]}") from error
    return name, value


def _advice(option: str) -> str:
    """Recommend an option of `trivet up`, or its counterpart in the current command."""
    parameters = click.get_current_context().command.params
    known = {name for each in parameters for name in (*each.opts, *each.secondary_opts)}
    found = [name for name in (option, option.replace("--no-", "--")) if name in known]
    return f"use {found[0]}" if found else f"only `trivet up` has {option}"


def _command_names() -> list[str]:
    from trivet_node.commands.table import COMMANDS  # noqa: PLC0415 (all commands of a node: that takes long)

    return [command.name for command in COMMANDS]
