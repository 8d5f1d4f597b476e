"""`python -m trivet_proxy [FILE] [--option value ...]` is `trivet proxy`."""

import sys

from trivet_proxy.system.process import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
