#!/bin/sh
# redis-cli, which logs in with the password and certificates of the container. An empty REDISCLI_AUTH would be sent, too.
password=${REDISCLI_AUTH:-${TRIVET_PASSWORD:-${REDIS_PASSWORD:-${VALKEY_PASSWORD:-}}}}
file=${TRIVET_PASSWORD_FILE:-${REDIS_PASSWORD_FILE:-${VALKEY_PASSWORD_FILE:-}}}
if [ -z "$password" ] && [ -n "$file" ]; then
    # Without a byte order mark and the line end of Windows.
    password=$(LC_ALL=C sed '1s/^\xef\xbb\xbf//; s/\r$//' "$file")
    if [ -z "$password" ]; then
        echo "redis-cli: the file of the password, $file, is missing or empty" >&2
        exit 2
    fi
fi
[ -z "$password" ] || export REDISCLI_AUTH="$password"
if [ -n "${TRIVET_TLS_DIR:-}" ]; then
    set -- --tls --cacert "$TRIVET_TLS_DIR/ca.crt" --cert "$TRIVET_TLS_DIR/tls.crt" --key "$TRIVET_TLS_DIR/tls.key" "$@"
fi
PATH=/usr/local/bin:/usr/bin:/bin exec redis-cli "$@"
