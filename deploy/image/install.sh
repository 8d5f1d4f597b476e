#!/bin/sh
# Install Trivet into /opt/trivet, for the Dockerfile. It uses the wheels in build/wheels, or compiles them.
# With TRIVET_TUNED=1 it accepts only tuned wheels.
set -eu
cd "$(dirname "$0")/../.."

if ! deploy/wheels.sh python3 --check; then
    apt-get update -qq
    apt-get install -qq --no-install-recommends gcc libc6-dev make >/dev/null
    python3 -m pip --version >/dev/null 2>&1 || apt-get install -qq --no-install-recommends python3-pip python3-dev >/dev/null
fi
deploy/wheels.sh python3

python3 -m venv --without-pip /opt/trivet
# The base image may lack pip. A wheel can run without installation.
PYTHONPATH=$(ls "$PWD"/build/wheels/pip-*.whl) /opt/trivet/bin/python -m pip install \
    --quiet --no-index --find-links build/wheels --no-cache-dir 'trivet[search]'
cp deploy/image/entrypoint.sh /opt/trivet/bin/trivet-entrypoint
cp deploy/image/redis-cli.sh /opt/trivet/bin/redis-cli
cp deploy/image/health.sh /opt/trivet/bin/trivet-health
/opt/trivet/bin/python -m compileall -q /opt/trivet/lib
