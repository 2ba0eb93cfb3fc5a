#!/bin/sh
# The image's entry point. `run` or a flag starts a node, and anything else is run as a command.
#
# The variables of rqlite's image become DUST_ variables, so a flag takes precedence over them.
set -euf

fail() {
  printf 'Cannot start Dust: %s\n' "$1" >&2
  exit 1
}

case ${1-run} in
  run) [ $# -eq 0 ] || shift ;;
  -*) ;;
  *) exec "$@" ;;
esac

name=$(hostname)
# `hostname -f` fails if the name does not resolve, as in a container without a network.
host=$(hostname -f 2>/dev/null) || host=$name
export DUST_NODE_ID="${NODE_ID:-${DUST_NODE_ID:-$name}}"
export DUST_HTTP_ADDR="${HTTP_ADDR:-${DUST_HTTP_ADDR:-0.0.0.0:4001}}"
export DUST_RAFT_ADDR="${RAFT_ADDR:-${DUST_RAFT_ADDR:-0.0.0.0:4002}}"
export DUST_HTTP_ADV_ADDR="${HTTP_ADV_ADDR:-${DUST_HTTP_ADV_ADDR:-$host:4001}}"
export DUST_RAFT_ADV_ADDR="${RAFT_ADV_ADDR:-${DUST_RAFT_ADV_ADDR:-$host:4002}}"
# As in rqlite's image, any value turns it on, even "false".
[ -z "${ENABLE_FK-}" ] || export DUST_FK=true

extensions=
for extension in $(printf '%s' "${SQLITE_EXTENSIONS-}" | tr ',' ' '); do
  archive=/opt/extensions/$extension.zip
  [ -e "$archive" ] ||
    fail "SQLITE_EXTENSIONS names $extension, but the image has no extensions; mount it as $archive"
  extensions=$extensions,$archive
done
extensions=$extensions${CUSTOM_SQLITE_EXTENSIONS_PATH:+,$CUSTOM_SQLITE_EXTENSIONS_PATH}
if [ -n "$extensions" ]; then
  for argument in "$@"; do
    case $argument in -extensions-path* | --extensions-path*)
      fail "use either -extensions-path, or SQLITE_EXTENSIONS and CUSTOM_SQLITE_EXTENSIONS_PATH" ;;
    esac
  done
  export DUST_EXTENSIONS_PATH="${extensions#,}${DUST_EXTENSIONS_PATH:+,$DUST_EXTENSIONS_PATH}"
fi

# Kubernetes caches a failed DNS lookup, so a short wait for the pods' records speeds up discovery.
delay=${START_DELAY:-${KUBERNETES_SERVICE_HOST:+5}}
if [ -n "$delay" ]; then
  # Process 1 ignores signals that it has no handler for.
  trap 'exit 0' INT TERM
  sleep "$delay" &
  wait $! || fail "START_DELAY must be a number of seconds, not $delay"
fi

exec dust serve "$@" "${DATA_DIR:-${DUST_DATA_DIR:-/rqlite/file/data}}"
