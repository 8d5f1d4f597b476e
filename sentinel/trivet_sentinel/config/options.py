"""The options of a group, with one row each for sentinel.conf and SENTINEL SET."""

from collections.abc import Callable
from pathlib import Path
from typing import Final

import attrs

from trivet_sentinel.machine.state import Settings
from trivet_wire.host.disk import Disk
from trivet_wire.newer_options import OLDER_NAMES
from trivet_wire.silence import AUTO_PREFIX


class BadOption(ValueError):
    """The option does not exist, or its value is wrong. str() is the reason."""


@attrs.frozen
class SettingRow:
    """One option with `arity` values. `written` returns those for sentinel.conf, or none for the default."""

    name: str
    # The attribute of Settings.
    field: str
    arity: int
    assign: Callable[[Settings, list[str]], None]
    written: Callable[[Settings], list[str]]


def positive_number(text: str) -> int:
    """Return `text` as a number of at least 1. Raises BadOption."""
    if not text.isascii() or not text.isdigit() or int(text) < 1:
        raise BadOption("value must be a positive number")
    return int(text)


def natural_number(text: str) -> int:
    """Return `text` as a number of at least 0. Raises BadOption."""
    if not text.isascii() or not text.isdigit():
        raise BadOption("argument couldn't be parsed into an integer")
    return int(text)


def port_number(text: str, lowest: int = 1) -> int:
    """Return `text` as a TCP port. Raises BadOption."""
    if not text.isascii() or not text.lstrip("-").isdigit():
        raise BadOption("Invalid port")
    if not lowest <= int(text) <= 65535:
        raise BadOption("Invalid port number.")
    return int(text)


def yes_or_no(text: str) -> bool:
    """Return whether `text` is yes. Raises BadOption if it is neither yes nor no."""
    if text.lower() not in ("yes", "no"):
        raise BadOption("argument must be 'yes' or 'no'")
    return text.lower() == "yes"


def yes_no(value: bool) -> str:
    return "yes" if value else "no"


def check_script(disk: Disk, row: SettingRow, values: list[str]) -> None:
    """Raise BadOption if the option names a script that cannot be run."""
    if row.name in SCRIPT_OPTIONS and values[0] and not disk.is_executable(Path(values[0])):
        raise BadOption(f"{SCRIPT_OPTIONS[row.name]} script seems non existing or non executable")


def _rename(settings: Settings, values: list[str]) -> None:
    old, new = values
    if not old or not new:
        raise BadOption("command names must not be empty")
    settings.renamed_commands.pop(old.lower(), None)
    if old.lower() != new.lower():
        settings.renamed_commands[old.lower()] = new


def _assign_down_after(settings: Settings, values: list[str]) -> None:
    settings.down_after_ms = positive_number(values[0].lower().removeprefix(AUTO_PREFIX))
    settings.derives_limits = values[0].lower().startswith(AUTO_PREFIX)


def _written_down_after(settings: Settings) -> list[str]:
    return [] if settings.down_after == Settings(settings.quorum).down_after else [settings.down_after]


def _number_row(
    name: str, field: str, default: int | None, parse: Callable[[str], int] = positive_number
) -> SettingRow:
    def assign(settings: Settings, values: list[str]) -> None:
        setattr(settings, field, parse(values[0]))

    def written(settings: Settings) -> list[str]:
        value = getattr(settings, field)
        return [] if value == default else [str(value)]

    return SettingRow(name, field, 1, assign, written)


def _flag_row(name: str, field: str, *, default: bool) -> SettingRow:
    def assign(settings: Settings, values: list[str]) -> None:
        setattr(settings, field, yes_or_no(values[0]))

    def written(settings: Settings) -> list[str]:
        return [] if getattr(settings, field) == default else ["no" if default else "yes"]

    return SettingRow(name, field, 1, assign, written)


def _text_row(name: str, field: str) -> SettingRow:
    def assign(settings: Settings, values: list[str]) -> None:
        setattr(settings, field, values[0])

    def written(settings: Settings) -> list[str]:
        value = getattr(settings, field)
        return [value] if value else []

    return SettingRow(name, field, 1, assign, written)


SETTING_ROWS: Final = (
    SettingRow("down-after-milliseconds", "down_after", 1, _assign_down_after, _written_down_after),
    _number_row("failover-timeout", "failover_timeout_ms", 180_000),
    _number_row("parallel-syncs", "parallel_syncs", 1),
    _number_row("outdated-replica-delay", "outdated_replica_delay_ms", 5000),
    _number_row("stale-replica-delay", "stale_replica_delay_ms", 0, natural_number),
    _number_row("master-reboot-down-after-period", "reboot_down_after_ms", 0, natural_number),
    _number_row("forget-replicas-after", "forget_replicas_after_ms", 0, natural_number),
    _number_row("forget-sentinels-after", "forget_sentinels_after_ms", 0, natural_number),
    _flag_row("replace-lost-voters", "replaces_lost_voters", default=True),
    _text_row("notification-script", "notification_script"),
    _text_row("client-reconfig-script", "client_reconfig_script"),
    _text_row("auth-pass", "auth_pass"),
    _text_row("auth-user", "auth_user"),
    SettingRow("rename-command", "renamed_commands", 2, _rename, lambda _settings: []),
)
SCRIPT_OPTIONS: Final = {"notification-script": "Notification", "client-reconfig-script": "Client reconfiguration"}
# Only SENTINEL SET uses this name. In sentinel.conf the quorum is a part of `sentinel monitor`.
QUORUM_ROW: Final = _number_row("quorum", "quorum", None)


def find_row(name: str) -> SettingRow | None:
    """Return the row of a group's option, or None if there is no such option."""
    name = OLDER_NAMES.get(name.lower(), name.lower())
    return next((row for row in (*SETTING_ROWS, QUORUM_ROW) if row.name == name), None)


def written_settings(settings: Settings) -> list[list[str]]:
    """Return `[OPTION, VALUE...]` for all options that differ from their defaults."""
    lines = [[row.name, *row.written(settings)] for row in SETTING_ROWS if row.written(settings)]
    return lines + [["rename-command", old, new] for old, new in settings.renamed_commands.items()]
