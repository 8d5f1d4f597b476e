"""`trivet proxy`: runs the driver on the real host, as a process with a log, a title, signals and a pid file."""

import gc
import sys
from typing import Final

import trio

from trivet_proxy.config.settings import Config, ConfigError, defaults, load
from trivet_proxy.shell.driver import VERSION, ProxyDriver
from trivet_wire.build import build_text
from trivet_wire.failures import unwrap_group
from trivet_wire.host.sockets import ListenError
from trivet_wire.host.tls import TlsError, log_failed_start, plain_port
from trivet_wire.host.tls_sessions import resuming_context
from trivet_wire.process import linux, log
from trivet_wire.process.background import detach, ignore_signals, open_standard_streams
from trivet_wire.process.host import SystemHost
from trivet_wire.process.pid_file import pid_file
from trivet_wire.process.portable import raise_open_files_limit
from trivet_wire.process.serving import load_tls, serve_until_signal
from trivet_wire.process.title import listen_address, show_title

USAGE: Final = 'usage: trivet proxy [/path/to/proxy.conf] --sentinels "host:port ..." [--option value ...]'
_HELP: Final = f"""{USAGE}

Gives applications one address that follows the sentinels' primary.
hold-timeout is in milliseconds, other times in seconds, and limits in bytes.

Options, with their defaults:
""" + "\n".join(f"  --{name:28}{value}".rstrip() for name, value in defaults().items())
_VERSION: Final = f"Trivet proxy v={VERSION} {build_text()}"
_INFORMATION: Final = {"-h": _HELP, "--help": _HELP, "-v": _VERSION, "--version": _VERSION}
# For the log, the listeners and the pollers. Each sentinel takes two more, and so does each client.
_RESERVED_FILES: Final = 32
_TRIM_EVERY_S: Final = 5


def main(argv: list[str]) -> int:
    """Run `trivet proxy` and return the exit status. `argv` is the configuration file, if any, and options."""
    open_standard_streams()
    if argv and argv[0] in _INFORMATION:
        print(_INFORMATION[argv[0]])  # noqa: T201
        return 0
    try:
        config = load(SystemHost().disk, argv)
        log.start_logging(config.logfile, config.loglevel, role="P")
    except (ConfigError, OSError) as error:
        print(f"trivet proxy: {error}", file=sys.stderr)  # noqa: T201
        return 1
    return _run_process(config)


def _run_process(config: Config) -> int:
    supervisor, config.pidfile = detach(config.supervised, config.daemonize, config.pidfile)
    ignore_signals()
    show_title(f"trivet-proxy {listen_address(config.bind, config.port or config.tls_port, '')}")
    _allow_open_files(config)
    # In the background the process has a new ID.
    host = SystemHost()
    try:
        tls = load_tls(config.tls, config.tls_port, resuming_context if config.tls_replication else None)
        driver = ProxyDriver(host, config, lambda: tls.get(resuming_context))
        port = plain_port(config.port, config.tls_port, config.tls.allow_plain)
        sockets = host.listen(config.bind, port, config.tcp_backlog)
        sockets += map(tls.listener, host.listen(config.bind, config.tls_port, config.tcp_backlog))
    except (TlsError, ListenError) as error:
        log_failed_start(lambda line: log.log("warning", line), error, config.port)
        return 1
    driver.proxy.tls_fields = lambda: tls.info(host)
    log.log("notice", f"Running mode=proxy, port={config.port or config.tls_port}, pid={host.pid}.")
    # The modules stay for ever, so the garbage collector need not visit them.
    gc.freeze()
    linux.keep_free_memory()
    try:
        with pid_file(config.pidfile), unwrap_group(ConfigError):
            trio.run(serve_until_signal, host, driver, sockets, tls, supervisor, _return_free_memory)
    except ConfigError as error:
        log.log("warning", f"The proxy ends: {error}")
        return 1
    return 0


async def _return_free_memory() -> None:
    """Return the memory of freed buffers to the system. Steady traffic pays its page faults once in each period."""
    while True:
        await trio.sleep(_TRIM_EVERY_S)
        linux.trim_heap()


def _allow_open_files(config: Config) -> None:
    """Raise the limit of open files for `maxclients`, or reduce that setting."""
    reserved = _RESERVED_FILES + 2 * len(config.sentinels)
    wanted = 2 * config.maxclients + reserved
    possible = raise_open_files_limit(wanted)
    if possible < wanted:
        config.maxclients = max(1, (possible - reserved) // 2)
        log.log(
            "warning",
            f"maxclients has been reduced to {config.maxclients}: each client needs two open files, and the limit is "
            f"{possible}. For more clients, increase 'ulimit -n'.",
        )
