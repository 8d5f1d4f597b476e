#!/bin/sh
# Install Trivet into /opt/trivet, for the Dockerfile. The tag in TRIVET_IMAGE chooses the build:
#
#     latest         use the wheels in build/wheels, or compile them; with TRIVET_TUNED=1, accept only tuned wheels
#     interpreted    install the sources, without a C compiler
#
# Because the name of the image is the choice, Compose cannot keep running one build when the other is asked for.
set -eu
cd "$(dirname "$0")/../.."
export DEBIAN_FRONTEND=noninteractive PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore

fail() {
    echo "$1" >&2
    exit 2
}

# Install packages of Debian, and pip if the base image lacks it.
install_tools() { # PACKAGE...
    python3 -m pip --version >/dev/null 2>&1 || set -- "$@" python3-pip python3-dev
    [ $# != 0 ] || return 0
    echo "Installing from Debian: $*"
    apt-get update -qq
    # A build that is interrupted starts again, so dpkg need not wait for the disk.
    apt-get install -qq --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "$@" >/dev/null
}

# Wheels that a newer Linux has compiled would install, and then fail at the first import.
wheels_need_newer_libc() {
    unpacked=$(mktemp -d)
    find build/wheels -name '*-linux_*.whl' -exec python3 -m zipfile --extract {} "$unpacked" ';'
    find "$unpacked" -name '*.so' -exec ldd {} + 2>&1 | grep 'GLIBC.*not found'
}

install_compiled() {
    if ! deploy/wheels.sh python3 --check || wheels_need_newer_libc; then
        echo "Compiling needs 1.5 GB of memory. TRIVET_IMAGE=trivet:interpreted chooses an image that is quicker to build."
        rm -rf build/wheels
        # With make, the link step of a tuned build uses all processors.
        install_tools gcc libc6-dev make
        deploy/wheels.sh python3
    fi
    echo "Installing the compiled Trivet."
    # The base image may lack pip. A wheel can run without installation.
    PYTHONPATH=$(ls "$PWD"/build/wheels/pip-*.whl) /opt/trivet/bin/python -m pip install \
        --quiet --no-compile --no-index --find-links build/wheels 'trivet[search]'
}

install_interpreted() {
    [ "$TRIVET_TUNED" != 1 ] || fail "An interpreted image cannot be tuned: leave out TRIVET_TUNED or TRIVET_IMAGE."
    echo "Installing Trivet without compiling it."
    install_tools
    python3 -m pip --python /opt/trivet/bin/python install --quiet --no-compile --use-pep517 '.[search]'
    # Otherwise the servers would advise compiling with pip, which this installation lacks.
    echo docker >"$(echo /opt/trivet/lib/*/site-packages/trivet-*.dist-info)/INSTALLER"
}

python3 -m venv --without-pip /opt/trivet
case $TRIVET_IMAGE in
*:latest) install_compiled ;;
*:interpreted) install_interpreted ;;
*) fail "Cannot build '$TRIVET_IMAGE': set TRIVET_IMAGE to trivet:interpreted, or to trivet:latest, which is compiled." ;;
esac
cp deploy/image/entrypoint.py /opt/trivet/bin/trivet-entrypoint
cp deploy/image/redis-cli.sh /opt/trivet/bin/redis-cli
# The names that the images of Redis and Valkey have.
for name in redis-server redis-sentinel valkey-server valkey-sentinel docker-entrypoint.sh; do
    ln -s trivet-entrypoint /opt/trivet/bin/$name
done
ln -s redis-cli /opt/trivet/bin/valkey-cli
cp deploy/image/health.sh /opt/trivet/bin/trivet-health
echo "Writing bytecode."
# Bytecode that names its source by the time of modification would be ignored if a copy between layers changed that time.
/opt/trivet/bin/python -m compileall -q -f -j 0 --invalidation-mode checked-hash -x '/numpy/.*tests/' /opt/trivet/lib
