#!/bin/sh
# Build the image from the wheels of `make wheel`: build.sh [TAG]
#
# Compiled wheels need one version of Python. So the base image is python:VERSION-slim-bookworm for that version, or the
# image in the variable BASE. If Docker has no such image and cannot pull it, make-base.sh makes one.
set -eu
cd "$(dirname "$0")/../.."
tag=${1:-trivet:latest}
version=$(ls build/wheels | sed -n 's/^hiredis-.*-cp3\([0-9]*\)-cp3.*/3.\1/p' | head -n 1)
base=${BASE:-python:$version-slim-bookworm}
local_base=trivet-base:bookworm

if ! docker image inspect "$base" >/dev/null 2>&1 && ! docker pull "$base" 2>/dev/null; then
    if [ "$version" != 3.11 ]; then
        echo "$base cannot be pulled, and $local_base has Python 3.11, not $version as the wheels" >&2
        exit 1
    fi
    echo "$base cannot be pulled: using $local_base instead"
    base=$local_base
    docker image inspect "$base" >/dev/null 2>&1 || deploy/image/make-base.sh "$base"
fi

log=$(mktemp)
trap 'rm -f "$log"' EXIT
if ! docker build --build-arg "BASE=$base" --tag "$tag" --file deploy/image/Dockerfile . >"$log" 2>&1; then
    tail -n 30 "$log" >&2
    exit 1
fi
docker run --rm "$tag" --version
