#!/bin/sh
# redis-cli, which logs in with the password and certificates of the container. An empty REDISCLI_AUTH would be sent, too.
password=${TRIVET_PASSWORD:-${REDIS_PASSWORD:-${VALKEY_PASSWORD:-}}}
if [ -z "${REDISCLI_AUTH:-}" ] && [ -n "$password" ]; then
    export REDISCLI_AUTH="$password"
fi
if [ -n "${TRIVET_TLS_DIR:-}" ]; then
    set -- --tls --cacert "$TRIVET_TLS_DIR/ca.crt" --cert "$TRIVET_TLS_DIR/tls.crt" --key "$TRIVET_TLS_DIR/tls.key" "$@"
fi
PATH=/usr/local/bin:/usr/bin:/bin exec redis-cli "$@"
