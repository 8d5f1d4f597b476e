#!/bin/sh
# Compile Trivet, and write its wheel and those of its dependencies to build/wheels.
#
#     wheels.sh PYTHON            PYTHON needs pip; the wheels are for its version
#     wheels.sh PYTHON --check    only exit with status 1 if there is something to compile
#
# With TRIVET_TUNED=1 the build is tuned (see setup.py). Does nothing if the wheels are from the same sources, and for
# the same kind of Python. A tuned wheel also serves those who ask for the quick build.
set -eu
cd "$(dirname "$0")/.."
python=$1
wheels=build/wheels
tuned=${TRIVET_TUNED:-0}
# Taken before the build, so that a source which changes meanwhile is compiled again the next time.
fingerprint=$("$python" deploy/fingerprint.py)

if [ "$(cat $wheels/complete 2>/dev/null)" = "$fingerprint" ] && { [ "$tuned" != 1 ] || [ -e $wheels/tuned ]; }; then
    exit 0
fi
[ "${2:-}" != --check ] || exit 1

if ! deploy/has-compiler.sh "$python"; then
    echo "Compiling Trivet needs a C compiler and Python's headers. On Debian: apt-get install gcc python3-dev" >&2
    echo "Without them, \`make demo\` installs Trivet interpreted, and \`.venv/bin/trivet up\` starts a cluster." >&2
    exit 1
fi

# pip hides the output of a build, so setup.py writes its step to a file.
show_progress() {
    shown='' shown_at=0
    while sleep 1 && kill -0 $$ 2>/dev/null; do
        seconds=$(($(date +%s) - started))
        step=$(cat build/progress 2>/dev/null || echo "installing mypyc")
        # The file is empty for a moment while it is written.
        step=${step:-$shown}
        if [ "$step" != "$shown" ] || [ $((seconds - shown_at)) -ge 20 ]; then
            printf '%4d s  %s\n' "$seconds" "$step"
            shown=$step shown_at=$seconds
        fi
    done
}

if [ "$tuned" = 1 ]; then
    echo "Compiling Trivet, training it, and compiling it again: this takes about ten minutes on two processors."
else
    echo "Compiling Trivet with mypyc: this takes about three minutes on two processors."
fi
# Files of an earlier build would get into the wheel.
rm -rf build/lib* build/bdist* build/tuning build/progress $wheels
started=$(date +%s)
show_progress &
progress=$!
# mypyc uses one processor, so the dependencies are fetched meanwhile. The image has no pip: it installs the other wheels
# with pip's wheel. crcmod comes as source. Without --use-pep517, an older pip needs the package `wheel` to build it.
requirements=$("$python" -c 'import tomllib
settings = tomllib.load(open("pyproject.toml", "rb"))
extras = settings["project"]["optional-dependencies"]
print(*settings["tool"]["trivet"]["dependencies"], *extras["bounds"], *extras["search"])')
# pip would spend seconds on the bytecode of what it installs only for a build.
export PIP_COMPILE=0
"$python" -m pip wheel --quiet --use-pep517 --wheel-dir $wheels $requirements pip &
dependencies=$!
# A job in the background ignores Ctrl-C.
trap 'kill $dependencies; exit 130' INT
status=0
TRIVET_COMPILED=1 "$python" -m pip wheel --quiet --no-deps --wheel-dir $wheels . || status=$?
kill $progress
wait $dependencies || status=$?
trap - INT
[ $status = 0 ] || exit $status
echo "Compiled in $(($(date +%s) - started)) seconds: $(ls $wheels/trivet-*.whl)"
if "$python" -m zipfile --list $wheels/trivet-*.whl | grep -F trivet_wire/tuned.txt >/dev/null; then
    touch $wheels/tuned
elif [ "$tuned" = 1 ]; then
    echo "Tuning needs Linux with gcc 10 or later. This build is compiled, but not tuned." >&2
fi
echo "$fingerprint" >$wheels/complete
