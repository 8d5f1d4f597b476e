#!/bin/sh
# Start Trivet's docker-compose.yml with an application, drill both, and remove them. Build the image first.
#
#     examples/compose/drill.sh kill-primary pause-primary       shows the plan and asks
#     examples/compose/drill.sh kill-primary --yes               in CI
set -eu
root=$(dirname "$0")/../..
url=http://127.0.0.1:${VISITS_PORT:-8000}
# Without this, a failover could lose the last visits, and the audit would fail.
export TRIVET_REPLICATION_MODE=sync

compose() {
    # The project has a name of its own, so that `down` cannot remove the volumes of your other containers.
    set -- --project-name "visits-$$" -f "$root/docker-compose.yml" -f "$root/examples/compose/docker-compose.yml" "$@"
    if docker compose version >/dev/null 2>&1; then docker compose "$@"; else docker-compose "$@"; fi
}

trap 'compose down --volumes --timeout 0' EXIT
trap 'exit 130' INT TERM
compose up --detach

trivet drill "$@" --on "127.0.0.1:${NODE_1_PORT:-7001}" --key visits \
    --probe "$url/visit" --probe-timeout 60 \
    --check "curl --fail --silent --show-error --noproxy '*' $url/audit"
