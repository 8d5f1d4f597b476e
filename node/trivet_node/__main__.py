"""`trivet node [file.conf] [--option value ...]`: run one node."""

import os
import sys
from collections.abc import Sequence
from typing import Final

import trio

from trivet_node.commands.table import COMMANDS
from trivet_node.config.loading import ConfigError, load_config
from trivet_node.config.settings import Config
from trivet_node.persistence.crc64 import slow_checksums_notice
from trivet_node.shell.node import Node
from trivet_node.system import os_tuning
from trivet_node.system.config_files import read_config_files
from trivet_node.system.installation import interpreted_notice
from trivet_node.system.process import Invocation, SystemProcess, allow_open_files, start_line
from trivet_node.version import TRIVET_VERSION
from trivet_wire import fallbacks
from trivet_wire.build import build_text
from trivet_wire.process import log
from trivet_wire.process.background import detach, ignore_signals, open_standard_streams
from trivet_wire.process.host import SystemHost
from trivet_wire.process.imports import enter_data_directory
from trivet_wire.process.pid_file import pid_file
from trivet_wire.version import REDIS_VERSION

_USAGE: Final = """\
Usage: trivet node [/path/to/redis.conf] [--option value ...]
       trivet node -                 read the configuration from standard input
       trivet node -v or --version
       trivet node -h or --help

Options are those of redis.conf, spelled as there:
       trivet node --port 7777
       trivet node --port 7777 --replicaof 127.0.0.1 8888
       trivet node /etc/redis/6379.conf --loglevel verbose
"""
_VERSION: Final = f"Trivet node v={TRIVET_VERSION} {build_text()}, compatible with Redis v={REDIS_VERSION}\n"
_INFORMATION: Final = {"-h": _USAGE, "--help": _USAGE, "-v": _VERSION, "--version": _VERSION}


class StartError(Exception):
    """The node cannot start; the message says why."""


def main(argv: Sequence[str]) -> int:
    """Run a node. `argv` is the command line without the program. Return the exit status."""
    open_standard_streams()
    if len(argv) == 1 and argv[0] in _INFORMATION:
        sys.stdout.write(_INFORMATION[argv[0]])
        return 0
    invocation = Invocation(argv)
    try:
        config = load_config(argv, read_config_files, [command.name for command in COMMANDS])
    except ConfigError as error:
        sys.stderr.write(f"{error}\n" + (f"The line comes from {error.source}\n" if error.source else ""))
        return 1
    try:
        _change_directory(config)
        _start_logging(config)
    except StartError as error:
        sys.stderr.write(f"{error}\n")
        return 1
    supervisor, config.pidfile = detach(config.supervised, config.daemonize, config.pidfile)
    return _serve(config, invocation, supervisor)


def _serve(config: Config, invocation: Invocation, supervisor: str) -> int:
    ignore_signals()
    log.log("notice", start_line(config))
    if notice := interpreted_notice():
        log.log("notice", notice)
    os_tuning.apply(config)
    for warning in [*config.warnings, *allow_open_files(config)]:
        log.log("warning", warning)
    if notice := slow_checksums_notice():
        log.log("warning", fallbacks.record("checksums", notice))
    node = Node(SystemProcess(SystemHost(), config, invocation, supervisor), config)
    if not node.listen():
        return 1
    with pid_file(config.pidfile):
        status = trio.run(node.run)
    if node.process.restart_delay_ms is not None:
        invocation.restart(node.process.restart_delay_ms)
        return 1
    return status


def _change_directory(config: Config) -> None:
    try:
        enter_data_directory(config.dir)
        config.dir = os.getcwd()
    except OSError as error:
        raise StartError(f"Can't chdir to '{config.dir}': {error.strerror}") from error


def _start_logging(config: Config) -> None:
    try:
        log.start_logging(config.logfile, config.loglevel)
        if config.syslog_enabled:
            log.log_to_syslog_as_well(config.syslog_ident, config.syslog_facility)
    except OSError as error:
        raise StartError(f"Can't open the log file: {error.strerror}") from error


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
