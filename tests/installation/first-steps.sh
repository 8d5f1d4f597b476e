#!/bin/sh
# Do what a new user does, outside the checkout: run the demo and the README's test, and start and stop a cluster.
#
# It uses `trivet` and `pytest` from the PATH, and needs redis-py. test_installation.py and the workflows run it.
set -eu
readme=$(cd "$(dirname "$0")/../.." && pwd)/README.md
directory=$(mktemp -d)
cd "$directory"
export XDG_STATE_HOME="$directory/state"
trap 'trivet down >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT

trivet demo --seed 1

sed -n '/^### Break a cluster in your own tests/,/^```$/p' "$readme" | sed '1,/^```python/d; $d' >test_cart.py
pytest test_cart.py

# `trivet status` fails if a server seems to be down, which a busy machine could cause with the usual timeout.
trivet up --detach --port 0 --sentinel-port 0 --down-after-ms 20000 --set repl-diskless-load=swapdb
trivet status
trivet down
