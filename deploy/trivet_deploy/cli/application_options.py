"""The options of `trivet drill` for the user's own application."""

from collections.abc import Callable, Mapping
from typing import Any, Final

import click

from trivet_deploy.drills.application.probe import check_url
from trivet_deploy.drills.application.runner import Application

_DEFAULT: Final = Application()
_TIMEOUT_MAX_S: Final = 86400


def _command(_ctx: click.Context, _parameter: click.Parameter, value: str | None) -> str:
    # An unset variable in a CI script must not turn into a drill that passes.
    if value is not None and not value.strip():
        raise click.BadParameter("the command is empty")
    return value or ""


def _line(_ctx: click.Context, _parameter: click.Parameter, value: str | None) -> str:
    if value is not None and (not value.strip() or not value.isprintable()):
        raise click.BadParameter("expected some text, without line breaks or control characters")
    return (value or "").strip()


def _url(_ctx: click.Context, _parameter: click.Parameter, value: str | None) -> str:
    if value is not None and not value.startswith("/"):
        try:
            check_url(value)
        except ValueError as error:
            raise click.BadParameter(str(error)) from error
    return value or ""


def _seconds(_ctx: click.Context, _parameter: click.Parameter, value: float | None) -> float | None:
    if value is not None and not 0 < value <= _TIMEOUT_MAX_S:
        raise click.BadParameter(f"expected more than 0 and at most {_TIMEOUT_MAX_S} seconds")
    return value


def application_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add an option for each field of Application."""
    options = (
        click.option(
            "--run", metavar="COMMAND", callback=_command, help="Shell command of your application. It gets $REDIS_URL."
        ),
        click.option(
            "--setup",
            metavar="COMMAND",
            callback=_command,
            help="Shell command that must succeed before the application starts. Its traffic is not judged.",
        ),
        click.option(
            "--ready", metavar="TEXT", callback=_line, help="Wait until the application prints a line with this text."
        ),
        click.option(
            "--learn",
            "learn_s",
            metavar="SECONDS",
            type=float,
            callback=_seconds,
            help="Learn work that pauses up to this long, before the fault. Default: 5.5, or 1 with --until-exit.",
        ),
        click.option(
            "--may-end",
            metavar="PATTERN",
            multiple=True,
            help="Work that ends on purpose: a command, a key or both, such as 'SET cache:*'. Can be repeated.",
        ),
        click.option(
            "--probe",
            metavar="URL",
            callback=_url,
            help="Endpoint to poll. With only a path, the application gets a free port as $PORT.",
        ),
        click.option(
            "--check", metavar="COMMAND", callback=_command, help="Shell command that must succeed at the end."
        ),
        click.option("--until-exit", is_flag=True, help="Wait for the end of the application, instead of stopping it."),
        click.option(
            "--allow-errors",
            "allowed_errors",
            metavar="N",
            type=click.IntRange(0),
            default=0,
            help="How many probes may fail.",
        ),
        click.option(
            "--probe-timeout",
            "probe_timeout_s",
            metavar="SECONDS",
            default=_DEFAULT.probe_timeout_s,
            show_default=True,
            callback=_seconds,
            help="A slower probe fails.",
        ),
        click.option(
            "--timeout",
            "timeout_s",
            metavar="SECONDS",
            default=_DEFAULT.timeout_s,
            show_default=True,
            callback=_seconds,
            help="Limit for each of: --setup, the application's start, its recovery, --until-exit, --check.",
        ),
        click.option(
            "--recovery-timeout",
            "recovery_timeout_s",
            metavar="SECONDS",
            type=float,
            callback=_seconds,
            help="How long the application may need after the servers have recovered. The drill adds twice the pause "
            "of its slowest work.  [default: --timeout]",
        ),
    )
    for option in reversed(options):
        command = option(command)
    return command


def make_application(options: Mapping[str, Any], is_running: bool = False) -> Application:
    """Raises UsageError if the options do not fit together. With `is_running`, the user may have started it."""
    application = Application(**options)
    needs_start = application.probe.startswith("/") if is_running else application.probe
    if (needs_start or application.until_exit) and not application.run:
        raise click.UsageError("--probe and --until-exit need --run, which starts the application with $REDIS_URL")
    if (application.ready or application.learn_s or application.may_end) and not application.run:
        raise click.UsageError("--ready, --learn and --may-end need --run")
    if (application.learn_s or application.may_end) and is_running:
        raise click.UsageError("--learn and --may-end are about traffic, which the drill does not see with --on")
    if application.allowed_errors and not application.probe:
        raise click.UsageError("--allow-errors needs --probe")
    return application
