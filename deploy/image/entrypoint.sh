#!/bin/sh
# Run `trivet "$@"`, with the settings that a container needs. TRIVET_PASSWORD is the password of all servers.
# The tools read that variable themselves.
set -eu
password=${TRIVET_PASSWORD:-}
# Compose removes the CR from the lines of .env, but a shell that reads the same file does not.
case $password${TRIVET_CLUSTER_SECRET:-} in *"$(printf '\r')"*)
    echo "Warning: TRIVET_PASSWORD or TRIVET_CLUSTER_SECRET has a carriage return. Save its file with LF line endings." >&2
    ;;
esac
# Some CI systems can give a service variables, but no command. `up` is the image's default.
if [ -n "${TRIVET_COMMAND:-}" ] && [ "${*:-up}" = up ]; then
    set -f
    # shellcheck disable=SC2086
    set -- $TRIVET_COMMAND
fi
command=${1:-up}
[ $# = 0 ] || shift

# Print whether this node refuses nodes without the secret of the bus. A node that has run without a secret admits them:
# the others get theirs one by one. With another configuration file, the node's data can be anywhere.
secret_required() { # CONFIGURATION_FILE
    marker=/data/cluster-secret-required
    if [ "$1" = /etc/trivet/node.conf ] && ! [ -e /data/nodes.conf ]; then
        touch $marker
    fi
    if [ -e $marker ]; then echo yes; else echo no; fi
}

case $command in
up)
    case ${TRIVET_REPLICATION_MODE:-} in
    sync) set -- --sync "$@" ;;
    async) set -- --no-sync "$@" ;;
    ?*) echo "TRIVET_REPLICATION_MODE is sync or async" >&2 && exit 2 ;;
    esac
    set -- --dir /data/cluster --bind '*' --password "$password" "$@"
    ;;
faults)
    [ -n "${TRIVET_FAULTS_TOKEN:-}" ] || { echo "faults needs a token: set TRIVET_FAULTS_TOKEN to a random word" >&2 && exit 2; }
    case ${TRIVET_REPLICATION_MODE:-async} in
    sync) set -- --sync "$@" ;;
    async) ;;
    *) echo "TRIVET_REPLICATION_MODE is sync or async" >&2 && exit 2 ;;
    esac
    # The servers last as long as this script. Tools wait for its line, which is that of Redis.
    idle='trap "exit 0" TERM INT; echo "Ready to accept connections"; sleep infinity & wait'
    command=run
    set -- --faults --faults-bind 0.0.0.0 --faults-port 6999 --port 7000 --password "$password" "$@" -- sh -c "$idle"
    ;;
node)
    # Without a cluster, a node saves its role in its configuration file. So its first start copies the file to the volume.
    if [ "${1:-}" = /data/node.conf ] && ! [ -e "$1" ]; then
        { cat /etc/trivet/node.conf && echo "${TRIVET_REPLICA_OF:+replicaof $TRIVET_REPLICA_OF}"; } >"$1.new"
        mv "$1.new" "$1"
    fi
    [ -z "$password" ] || set -- "$@" --requirepass "$password" --masterauth "$password"
    [ -z "${TRIVET_REPLICATION_MODE:-}" ] || set -- "$@" --replication-mode "$TRIVET_REPLICATION_MODE"
    [ -z "${TRIVET_HOST_ID:-}" ] || set -- "$@" --host-id "$TRIVET_HOST_ID"
    [ -z "${TRIVET_AVAILABILITY_ZONE:-}" ] || set -- "$@" --availability-zone "$TRIVET_AVAILABILITY_ZONE"
    secret=${TRIVET_CLUSTER_SECRET:-$password}
    # The node's own options and its configuration file come before the variables.
    case " $* " in *" --cluster-secret "*) secret= ;; esac
    ! { [ -f "${1:-}" ] && grep -qi '^[[:space:]]*cluster-secret[[:space:]]' "$1"; } || secret=
    if [ -n "$secret" ]; then
        required=${TRIVET_CLUSTER_SECRET_REQUIRED:-$(secret_required "${1:-}")}
        set -- "$@" --cluster-secret "$secret" --cluster-secret-required "$required"
        [ -z "${TRIVET_CLUSTER_SECRET_PREVIOUS:-}" ] || set -- "$@" --cluster-secret-previous "$TRIVET_CLUSTER_SECRET_PREVIOUS"
    fi
    ;;
sentinel)
    # A sentinel saves its state in its configuration file. So its first start copies the file of the image to the volume.
    [ "${1:-}" != /data/sentinel.conf ] || [ -e "$1" ] || cp /etc/trivet/sentinel.conf "$1"
    [ -z "$password" ] || set -- "$@" --requirepass "$password" --sentinel auth-pass trivet "$password"
    ;;
proxy)
    [ -z "$password" ] || set -- "$@" --sentinel-pass "$password"
    ;;
esac
exec trivet "$command" "$@"
