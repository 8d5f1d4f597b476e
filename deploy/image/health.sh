#!/bin/sh
# The health check of the image: whether the server of this container, or its whole cluster, serves clients.
#
#     trivet-health [PORT]        PORT is that of a node, if it is not 6379
#     trivet-health --paced       for an interval of a second, see paced()
#     trivet-health --spare       the same for a node that may still wait for `trivet cluster add-node`
set -eu
password=${TRIVET_PASSWORD:-${REDIS_PASSWORD:-${VALKEY_PASSWORD:-}}}
[ -z "$password" ] || export REDISCLI_AUTH="$password"
# The password of the container can be outdated, unlike the secret that its server has saved.
secret=$(sed -n 's/^server-secret "\{0,1\}\([0-9A-Za-z]*\)"\{0,1\}$/\1/p' /data/node.conf /data/sentinel.conf 2>/dev/null | tail -n 1)

# Ask a server on this machine. Fail if the reply does not match the pattern. Our redis-cli reads a password's file.
replies() { # PORT PATTERN COMMAND...
    port=$1 pattern=$2
    shift 2
    reply=NOAUTH
    [ -z "$secret" ] || reply=$(REDISCLI_AUTH=$secret timeout 3 redis-cli --user 'internal connection' -p "$port" "$@" 2>/dev/null) || true
    case $reply in NOAUTH*) reply=$(timeout 3 redis-cli -p "$port" "$@" 2>/dev/null) || true ;; esac
    printf '%s\n' "$reply" | grep -q "$pattern"
}

node_serves() { # PORT
    replies "$1" 'cluster_state:ok\|cluster support disabled' cluster info &&
        replies "$1" '^role:master\|^master_link_status:up' info replication &&
        ! replies "$1" '^sync_state:waiting' info replication
}

cluster_serves() {
    # `trivet up` saves whether the cluster has been ready, the ports, and the password.
    read -r formed port password <<END
$(python3 -IS -c '
import json
state = json.load(open("/data/cluster/cluster.json"))
print(state["formed"], state["plan"]["nodes"][0]["port"], state["plan"]["options"]["password"])')
END
    [ "$formed" = True ] || return
    [ -z "$password" ] || export REDISCLI_AUTH="$password"
    # The first node may have failed or left, or need TLS. It takes more CPU time to ask all nodes.
    node_serves "$port" || trivet status --dir /data/cluster --json | python3 -IS -c '
import json, sys
sys.exit(not any(each["role"] == "primary" and each["state"] in ("ok", "one copy") for each in json.load(sys.stdin)["servers"]))'
}

# The official images have no health check, so this one asks for little: the options can change the port, the password
# and TLS, and a node must be healthy before `redis-cli --cluster create` has run. 0B00007F is Docker's name server.
listens() {
    { grep -shv ' 0B00007F:' /proc/net/tcp /proc/net/tcp6 | grep -q ':0000 0A ' || grep -q ' 00010000 ' /proc/net/unix; } &&
        ! replies 6379 LOADING ping
}

is_healthy() {
    if grep -Eqsx '(redis|valkey)-(server|sentinel)' /proc/[0-9]*/comm; then
        listens
        return
    fi
    main=1
    # With `--init`, the container's command is the first child.
    ! grep -Eqx '(docker|podman)-init|catatonit|tini' /proc/1/comm || main=$(cut -d ' ' -f 1 /proc/1/task/1/children 2>/dev/null) || main=1
    case " $(tr '\0' ' ' <"/proc/$main/cmdline")" in
    # The service `ready` behind a proxy watches once it has found the servers ready.
    *"/trivet form --watch "*) ;;
    *trivet*" form "*) false ;;
    # Servers that a test has broken on purpose must not get the container restarted.
    *trivet*" --faults "*) trivet fault list >/dev/null ;;
    *trivet*" sentinel "* | *" trivet-sentinel "*) replies 26379 '^master[0-9]*:.*status=ok' info sentinel ;;
    *trivet*" up "*) cluster_serves ;;
    *trivet*" proxy "* | *" trivet-proxy "*) replies 6379 '^primary_address:.*:[0-9]' proxy info ;;
    *trivet*" node "*) node_serves 6379 ;;
    # The entry point has not started its program yet.
    *" /opt/trivet/bin/trivet-entrypoint "* | *" /opt/trivet/bin/docker-entrypoint.sh "*) false ;;
    # Another program, such as a shell, needs no check unless it has started a node.
    *) ! grep -aqs '^trivet-node' /proc/[0-9]*/cmdline || node_serves 6379 ;;
    esac
}

is_healthy_or_alone() {
    is_healthy || replies 6379 '^cluster_known_nodes:1[^0-9]' cluster info
}

# Docker spends a tenth of a CPU second on each check, and counts the interval from the end of the last one. So a check
# of a starting server waits for it, and that of a healthy server rests first. A restart of the container removes the file.
paced() { # CHECK
    passed=/dev/shm/trivet-healthy
    if [ -e $passed ]; then
        sleep 30
        rm -f $passed
    fi
    # A server sets its title when Python has loaded it. Questions before that would only take processor time from it.
    for _ in $(seq 20); do
        read -r title </proc/1/cmdline || true
        case $title in /opt/*trivet-entrypoint*) sleep 1 ;; *) break ;; esac
    done
    for _ in 1 2 3 4 5; do
        if "$1"; then
            true >$passed
            return
        fi
        sleep 1
    done
    return 1
}

case ${1:-} in
'') is_healthy ;;
--paced) paced is_healthy ;;
--spare) paced is_healthy_or_alone ;;
*) node_serves "$1" ;;
esac
