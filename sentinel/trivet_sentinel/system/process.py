"""`trivet sentinel`: runs the driver on the real host, as a process with a log, a title, signals and a pid file."""

import resource
import sys
from importlib.metadata import version
from typing import Final

import trio

from trivet_sentinel.config.loading import warning
from trivet_sentinel.config.process_options import Config, ConfigError
from trivet_sentinel.shell.driver import SentinelDriver
from trivet_sentinel.shell.startup import SavedSentinel, listen_without_tls, read_sentinel
from trivet_sentinel.system.scripts import Scripts
from trivet_wire.build import build_text
from trivet_wire.host.sockets import ListenError
from trivet_wire.host.tls import TlsError, client_context, log_failed_start
from trivet_wire.process import linux, log
from trivet_wire.process.background import detach, ignore_signals, open_standard_streams
from trivet_wire.process.host import SystemHost
from trivet_wire.process.pid_file import pid_file
from trivet_wire.process.serving import load_tls, serve_until_signal
from trivet_wire.process.title import listen_address, show_title
from trivet_wire.version import REDIS_VERSION

USAGE: Final = "usage: trivet sentinel /path/to/sentinel.conf [--option value ...]"
_VERSION: Final = f"Trivet sentinel v={version('trivet')} {build_text()}, compatible with Redis {REDIS_VERSION}"
_INFORMATION: Final = {"-h": USAGE, "--help": USAGE, "-v": _VERSION, "--version": _VERSION}


def _warn(text: str) -> None:
    """Log a line at the highest level, which only `loglevel nothing` hides."""
    log.log("warning", text)


def main(argv: list[str]) -> int:
    """Run `trivet sentinel` and return the exit status. `argv` is the configuration file and options."""
    open_standard_streams()
    if argv and argv[0] in _INFORMATION:
        print(_INFORMATION[argv[0]])  # noqa: T201
        return 0
    if not argv or argv[0].startswith("--"):
        print(f"Sentinel needs a config file on disk, even if empty. {USAGE}", file=sys.stderr)  # noqa: T201
        return 1
    try:
        saved = read_sentinel(SystemHost(), argv)
        _start_logging(saved.config)
    except (ConfigError, OSError) as error:
        print(f"trivet sentinel: {error}", file=sys.stderr)  # noqa: T201
        return 1
    if saved.file is None:
        _warn(f"{argv[0]}: another sentinel uses this config file. Each sentinel needs its own.")
        return 1
    return _run_process(saved)


def _run_process(saved: SavedSentinel) -> int:
    config = saved.config
    supervisor, config.pidfile = detach(config.supervised, config.daemonize, config.pidfile)
    ignore_signals()
    address = listen_address(config.bind, config.port or config.tls_port, config.unix_socket)
    show_title(f"trivet-sentinel {address} [sentinel]")
    # In the background the process has a new ID.
    host = SystemHost()
    try:
        tls = load_tls(config.tls, config.tls_port, client_context if config.tls_links else None)
        driver = SentinelDriver(host, saved, lambda: tls.get(client_context), Scripts())
        sockets = listen_without_tls(host, config)
        sockets += map(tls.listener, host.listen(config.bind, config.tls_port, config.tcp_backlog))
    except (TlsError, ListenError) as error:
        log_failed_start(_warn, error, config.port)
        return 1
    driver.server.cpu_seconds = _cpu_seconds
    driver.server.tls_fields = lambda: tls.info(host)
    driver.server.set_log_level = log.set_level
    driver.server.supervised = config.supervised
    _warn(f"Running mode=sentinel, port={config.port}, pid={host.pid}.")
    if warning(config):
        _warn(warning(config))
    with pid_file(config.pidfile):
        trio.run(serve_until_signal, host, driver, sockets, tls, supervisor)
    return 0


def _start_logging(config: Config) -> None:
    log.start_logging(config.logfile, config.options.loglevel, role="X")
    if config.syslog_enabled:
        log.log_to_syslog_as_well(config.syslog_ident, config.syslog_facility)


def _cpu_seconds() -> dict[str, float]:
    parts = {"": resource.RUSAGE_SELF, "_children": resource.RUSAGE_CHILDREN, "_main_thread": linux.THREAD_USAGE}
    fields = {}
    for part, kind in parts.items():
        usage = resource.getrusage(kind)
        fields[f"used_cpu_sys{part}"] = usage.ru_stime
        fields[f"used_cpu_user{part}"] = usage.ru_utime
    return fields
