#!/opt/trivet/bin/python
"""The entry point of the image, and its programs redis-server, redis-sentinel and those of Valkey."""

import sys

from trivet_deploy.cli import end_on_sigterm

end_on_sigterm()

from trivet_deploy.cli.container import main  # noqa: E402 (a signal can arrive during this import)

sys.exit(main(sys.argv))
