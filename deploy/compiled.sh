#!/bin/sh
# Compile Trivet if a source has changed, and install it into .venv-compiled.
#
#     compiled.sh PYTHON        with TRIVET_TUNED=1, the build is tuned
set -eu
cd "$(dirname "$0")/.."
venv=.venv-compiled

[ -e $venv/bin/pip ] || "$1" -m venv $venv
has=$($venv/bin/python --version)
if [ "$has" != "$("$1" --version)" ]; then
    echo "$venv keeps its $has. To use $1 instead, remove that directory." >&2
fi
deploy/wheels.sh $venv/bin/python
if [ ! -e $venv/installed ] || [ -n "$(find build/wheels/complete -newer $venv/installed)" ]; then
    # Without --force-reinstall, pip keeps an installed wheel of the same version.
    $venv/bin/pip install --quiet --force-reinstall --no-deps build/wheels/trivet-*.whl
    $venv/bin/pip install --quiet --no-index --find-links build/wheels build/wheels/trivet-*.whl
    touch $venv/installed
fi
