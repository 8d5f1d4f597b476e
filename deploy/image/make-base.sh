#!/bin/sh
# Make a base image from Debian's packages, without a registry: minimal Debian 12 with Python 3.11.
#
#     make-base.sh [TAG]        needs root, because debootstrap creates device files
set -eu
tag=${1:-trivet-base:bookworm}
mirror=${DEBIAN_MIRROR:-http://deb.debian.org/debian}

if [ "$(id -u)" != 0 ]; then
    echo "make-base.sh: debootstrap needs root: run it with sudo, or set BASE to an image that has Python 3.11" >&2
    exit 1
fi
if ! command -v debootstrap >/dev/null; then
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends debootstrap >/dev/null
fi

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
if ! debootstrap --variant=minbase --include=python3,redis-tools,opendoas bookworm "$root" "$mirror" >"$root.log" 2>&1; then
    tail -n 20 "$root.log" >&2
    exit 1
fi
rm -f "$root.log"
# Delete files that the containers do not need.
rm -rf "$root"/var/cache/apt/* "$root"/var/lib/apt/lists/* "$root"/var/log/* \
    "$root"/usr/share/doc/* "$root"/usr/share/man/* "$root"/usr/share/locale/*
chmod 755 "$root"
tar -C "$root" --one-file-system -c . | docker import --change 'ENV LANG=C.UTF-8' - "$tag"
