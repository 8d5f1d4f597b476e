"""The log of a process, in the line format of Redis: `PID:ROLE DAY MONTH YEAR TIME LEVEL MESSAGE`.

Tools read these logs, so well-known lines have the same words as in Redis.
"""

import contextlib
import datetime
import logging
import os
import sys
import syslog
from typing import Final

from trivet_wire.units import US_PER_MS

# Redis' levels, least important first. Name in `loglevel`: mark in the line, level of the logging module.
LEVELS: Final = {
    "debug": (".", logging.DEBUG),
    "verbose": ("-", 15),
    "notice": ("*", logging.INFO),
    "warning": ("#", logging.WARNING),
}
_MARKS: Final = {number: mark for mark, number in LEVELS.values()}

_SYSLOG_PRIORITIES: Final = {
    ".": syslog.LOG_DEBUG,
    "-": syslog.LOG_INFO,
    "*": syslog.LOG_NOTICE,
    "#": syslog.LOG_WARNING,
}

_logger: Final = logging.getLogger("trivet")


class _LineFormat(logging.Formatter):
    """Formats a record as one line. `role` is the letter after the pid: M primary, S replica, C child, X sentinel."""

    def __init__(self, role: str) -> None:
        super().__init__()
        self.role = role

    def format(self, record: logging.LogRecord) -> str:
        time = datetime.datetime.fromtimestamp(record.created)
        stamp = f"{time:%d %b %Y %H:%M:%S}.{time.microsecond // US_PER_MS:03d}"
        line = f"{os.getpid()}:{self.role} {stamp} {_MARKS.get(record.levelno, '#')} {record.getMessage()}"
        return f"{line}\n{self.formatException(record.exc_info)}" if record.exc_info else line


class _LogFile(logging.FileHandler):
    """Writes to the file that has the name now: logrotate renames the old one."""

    def emit(self, record: logging.LogRecord) -> None:
        # If no new file can be opened, go on in the old one.
        with contextlib.suppress(OSError):
            self._follow_name()
        super().emit(record)

    def _follow_name(self) -> None:
        if self.stream is None:
            return
        descriptor = self.stream.fileno()
        try:
            if os.path.samestat(os.stat(self.baseFilename), os.fstat(descriptor)):
                return
        except FileNotFoundError:
            pass
        renewed = os.open(self.baseFilename, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o666)
        # The crash log also uses this descriptor.
        os.dup2(renewed, descriptor, inheritable=False)
        os.close(renewed)


class _SyslogHandler(logging.Handler):
    """Passes records to syslog(3), which adds the time and the process itself."""

    def emit(self, record: logging.LogRecord) -> None:
        text = record.getMessage()
        if record.exc_info:
            text += "\n" + logging.Formatter().formatException(record.exc_info)
        syslog.syslog(_SYSLOG_PRIORITIES[_MARKS.get(record.levelno, "#")], _writable(text))


def start_logging(logfile: str, loglevel: str, role: str = "M") -> None:
    """Log lines of `loglevel` and above to `logfile` (empty: standard output).

    Raises OSError if the file cannot be opened.
    """
    handler = _LogFile(logfile) if logfile else logging.StreamHandler(sys.stdout)
    handler.setFormatter(_LineFormat(role))
    for old in list(_logger.handlers):
        _logger.removeHandler(old)
        old.close()
    _logger.addHandler(handler)
    _logger.propagate = False
    set_level(loglevel)


def log_to_syslog_as_well(ident: str, facility: str) -> None:
    """Also send every line to syslog. `facility` is user or local0 to local7. (Redis: syslog-enabled.)"""
    syslog.openlog(ident, syslog.LOG_PID | syslog.LOG_NDELAY, getattr(syslog, f"LOG_{facility.upper()}"))
    _logger.addHandler(_SyslogHandler())


def set_level(loglevel: str) -> None:
    """Log lines of `loglevel` and above: one of LEVELS, or "nothing"."""
    _logger.setLevel(logging.CRITICAL if loglevel == "nothing" else LEVELS[loglevel][1])


def file_descriptor() -> int:
    """Return the descriptor of the log file, or -1 if there is none."""
    for handler in _logger.handlers:
        if isinstance(handler, logging.StreamHandler):
            return int(handler.stream.fileno())
    return -1


def set_role(role: str) -> None:
    """Change the letter for the role of this process; see _LineFormat."""
    for handler in _logger.handlers:
        if isinstance(handler.formatter, _LineFormat):
            handler.formatter.role = role


def log(level: str, message: str) -> None:
    """Log one line. `level` is debug, verbose, notice or warning."""
    _logger.log(LEVELS[level][1], "%s", _writable(message))


def log_exception(message: str) -> None:
    """Log `message` and the traceback of the current exception."""
    _logger.exception("%s", _writable(message))


def _writable(text: str) -> str:
    """Escape what a file or syslog would refuse: null characters, and bytes of users that are not UTF-8."""
    return text.encode(errors="backslashreplace").decode().replace("\0", "\\x00")
