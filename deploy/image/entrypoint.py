#!/opt/trivet/bin/python
"""The entry point of the image, and its programs redis-server, redis-sentinel and those of Valkey."""

import sys

from trivet_deploy.cli.container import main

sys.exit(main(sys.argv))
