#!/bin/sh
# Make sure that a directory is a virtual environment with a Python that is new enough.
#
#     venv.sh DIRECTORY           keep such an environment, or else search the path for a Python
#     venv.sh DIRECTORY PYTHON    also replace an environment of any other Python
set -eu
venv=$1
python=${2:-}

# Print what tells installations apart. Fail if the Python is too old or does not run, as an unused shim of pyenv.
identify() { # PYTHON
    "$1" -c 'import os, sys
sys.version_info >= (3, 11) or sys.exit(1)
print(os.path.realpath(sys.base_prefix), sys.version)' 2>/dev/null
}

refuse() { # PROBLEM
    echo "Trivet needs Python 3.11 or newer, $1. Install one from python.org, or with" \
        "'brew install python@3.14' or 'uv python install 3.14'. If it is not on the path, add PYTHON=/its/path." >&2
    exit 1
}

has=$(identify "$venv/bin/python") || has=
if [ -z "$python" ]; then
    # The newest comes last, because some dependencies have no wheels for it.
    for python in "$venv/bin/python" python3.11 python3 python3.14 python3.13 python3.12 python3.15 python ''; do
        [ -n "$python" ] || refuse "and the path has none"
        identify "$python" >/dev/null && break
    done
fi
wanted=$(identify "$python") || refuse "but $python is older or does not run"

if [ "$has" != "$wanted" ] && [ -e "$venv/pyvenv.cfg" ]; then
    # Debian has this module in the package python3-venv. Without it, the old environment would be gone for nothing.
    "$python" -c 'import ensurepip' 2>/dev/null || refuse "with its module venv, which $python lacks"
    echo "Replacing $venv, which has another Python, by one with $("$python" --version)." >&2
    rm -rf "$venv"
fi
[ -e "$venv/bin/pip" ] || "$python" -m venv "$venv"
