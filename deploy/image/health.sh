#!/bin/sh
# The health check of the image: whether the server of this container, or its whole cluster, serves clients.
#
#     trivet-health [PORT]        PORT is that of a node, if it is not 6379
set -eu
[ -z "${TRIVET_PASSWORD:-}" ] || export REDISCLI_AUTH="$TRIVET_PASSWORD"

# Ask a server on this machine. Fail if the reply does not match the pattern.
replies() { # PORT PATTERN COMMAND...
    port=$1 pattern=$2
    shift 2
    timeout 3 redis-cli -p "$port" "$@" 2>/dev/null | grep -q "$pattern"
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
    [ "$formed" = True ]
    [ -z "$password" ] || export REDISCLI_AUTH="$password"
    # The first node may have failed or left, or need TLS. It takes more CPU time to ask all nodes.
    node_serves "$port" || trivet status --dir /data/cluster --json | python3 -IS -c '
import json, sys
sys.exit(not any(each["role"] == "primary" and each["state"] in ("ok", "one copy") for each in json.load(sys.stdin)["servers"]))'
}

if [ $# != 0 ]; then
    node_serves "$1"
    exit
fi
case " $(tr '\0' ' ' </proc/1/cmdline)" in
# Servers that a test has broken on purpose must not get the container restarted.
*" --faults "*) trivet fault list >/dev/null ;;
*" sentinel "* | *" trivet-sentinel "*) replies 26379 '^master[0-9]*:.*status=ok' info sentinel ;;
*" up "*) cluster_serves ;;
*" proxy "* | *" trivet-proxy "*) replies 6379 '^primary_address:.*:[0-9]' proxy info ;;
*) node_serves 6379 ;;
esac
