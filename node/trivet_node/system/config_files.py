"""Reads the configuration files that the command line names."""

import sys

from trivet_node.config.loading import STANDARD_INPUT
from trivet_wire.config_text import file_text
from trivet_wire.process.files import DISK


def read_config_files(path: str) -> list[str]:
    """Return the text of the file `path`, or of all files that match it if it is a pattern.

    The path STANDARD_INPUT stands for the standard input. Raises OSError. A pattern may match no file.
    """
    if path == STANDARD_INPUT:
        return [file_text(sys.stdin.buffer.read(), path)]
    return [file_text(DISK.read(each), each) for each in DISK.included(path)]
