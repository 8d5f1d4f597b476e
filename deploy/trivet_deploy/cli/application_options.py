"""The options of `trivet drill` for the user's own application."""

from collections.abc import Callable, Mapping
from typing import Any, Final

import click

from trivet_deploy.drills.application.probe import RATE, ProbedPage, check_url, parse_header
from trivet_deploy.drills.application.runner import Application

_DEFAULT: Final = Application()
_TIMEOUT_MAX_S: Final = 86400
# More would slow the drill's own workers, which share a process with the probes.
_RATE_MAX: Final = 200
_RATE_MIN: Final = 0.01


def _command(_ctx: click.Context, _parameter: click.Parameter, value: str | None) -> str:
    # An unset variable in a CI script must not turn into a drill that passes.
    if value is not None and not value.strip():
        raise click.BadParameter("the command is empty")
    return value or ""


def _line(_ctx: click.Context, _parameter: click.Parameter, value: str | None) -> str:
    if value is not None and (not value.strip() or not value.isprintable()):
        raise click.BadParameter("expected some text, without line breaks or control characters")
    return (value or "").strip()


def _urls(_ctx: click.Context, _parameter: click.Parameter, values: tuple[str, ...]) -> tuple[str, ...]:
    try:
        for url in (ProbedPage.parse(each).url for each in values):
            check_url(f"http://localhost{url}" if url.startswith("/") else url)
    except ValueError as error:
        raise click.BadParameter(str(error)) from error
    return values


def _headers(_ctx: click.Context, _parameter: click.Parameter, values: tuple[str, ...]) -> list[tuple[str, str]]:
    try:
        return [parse_header(each) for each in values]
    except ValueError as error:
        raise click.BadParameter(str(error)) from error


def _rate(_ctx: click.Context, _parameter: click.Parameter, value: float | None) -> float | None:
    if value is not None and not _RATE_MIN <= value <= _RATE_MAX:
        raise click.BadParameter(f"expected {_RATE_MIN} to {_RATE_MAX} probes a second; use --load for more")
    return value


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
            "--docker-bridge",
            is_flag=True,
            help="Let the servers also listen on Docker's bridge, and put that address into $REDIS_URL, for an "
            "application in containers.",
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
            help="Work that ends on purpose: a command, a key or both, such as 'SET cache:*'. Repeatable.",
        ),
        click.option(
            "--probe",
            metavar="URL",
            multiple=True,
            callback=_urls,
            help="Page to request again and again. With only a path, the application gets a free port as $PORT. "
            "A method and a body can surround it, as in 'POST /orders item=tea'. Repeatable.",
        ),
        click.option(
            "--must-work",
            metavar="URL",
            multiple=True,
            callback=_urls,
            help="Like --probe, for a page that may not fail even during the outage.",
        ),
        click.option(
            "--probe-rate",
            metavar="N",
            type=float,
            callback=_rate,
            help="Probes a second, for all URLs together, whether or not earlier ones have returned.  "
            f"[default: {RATE:g}, or fewer for a slow application]",
        ),
        click.option(
            "--probe-header",
            "probe_headers",
            metavar="'NAME: VALUE'",
            multiple=True,
            callback=_headers,
            help="Header of each probe. Repeatable. Probes keep their cookies anyway.",
        ),
        click.option(
            "--load",
            metavar="COMMAND",
            callback=_command,
            help="Shell command of your load tool. It gets $PORT, and SIGTERM at the end. Its status counts.",
        ),
        click.option(
            "--check", metavar="COMMAND", callback=_command, help="Shell command that must succeed at the end."
        ),
        click.option(
            "--until-exit",
            is_flag=True,
            help="Wait for the end of the load, or else of the application, instead of stopping it.",
        ),
        click.option(
            "--allow-errors",
            "allowed_errors",
            metavar="N",
            type=click.IntRange(0),
            help="How many probes may fail. With a scenario and without --probe-rate, each probe then waits for the "
            "one before.  [default: 0 with a scenario, else no limit]",
        ),
        click.option(
            "--probe-timeout",
            "probe_timeout_s",
            metavar="SECONDS",
            default=_DEFAULT.probe_timeout_s,
            show_default=True,
            callback=_seconds,
            help="A slower probe fails, and counts as a hang.",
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
            "of its slowest work.  [default: --timeout; without a scenario 20, or 5 more than a longer --outage]",
        ),
    )
    for option in reversed(options):
        command = option(command)
    return command


def make_application(options: Mapping[str, Any], is_running: bool = False) -> Application:
    """Raises UsageError if the options do not fit together. With `is_running`, the user may have started it."""
    application = Application(**options)
    has_path = any(url.startswith("/") for url in application.urls)
    needs_start = has_path or (not is_running and (application.urls or application.load))
    if (needs_start or (application.until_exit and not application.load)) and not application.run:
        raise click.UsageError(
            "--probe, --must-work, --load and --until-exit need --run, which starts the application with $REDIS_URL"
        )
    if (
        application.docker_bridge or application.ready or application.learn_s or application.may_end
    ) and not application.run:
        raise click.UsageError("--docker-bridge, --ready, --learn and --may-end need --run")
    if (application.learn_s or application.may_end) and is_running:
        raise click.UsageError("--learn and --may-end are about traffic, which the drill does not see with --on")
    for_probes = {
        "--allow-errors": application.allowed_errors,
        "--probe-rate": application.probe_rate,
        "--probe-header": application.probe_headers,
    }
    for flag, value in for_probes.items():
        if value and not application.urls:
            raise click.UsageError(f"{flag} needs --probe")
    return application
