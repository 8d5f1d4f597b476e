"""Sends jobs, one at a time, until the drill says stop. It repeats none: a call that raises counts as an error."""

import importlib
import itertools
import os
import sys
import time
from pathlib import Path
from typing import Final

from trivet_deploy.internal.frameworks import ledger
from trivet_deploy.internal.frameworks.ledger import Entry

_INTERVAL_S: Final = 0.2


def main(program: str) -> None:
    send = importlib.import_module(program).send
    stop = Path(os.environ[ledger.VARIABLE]).with_suffix(ledger.STOP)
    for number in itertools.takewhile(lambda _: not stop.exists(), itertools.count()):
        started_s = time.monotonic()
        try:
            send(number)
        except Exception as error:
            ledger.note(Entry.FAILED, number, time.monotonic() - started_s, f"{type(error).__name__}: {error}")
        else:
            ledger.note(Entry.SENT, number, time.monotonic() - started_s)
        time.sleep(_INTERVAL_S)


if __name__ == "__main__":
    main(sys.argv[1])
