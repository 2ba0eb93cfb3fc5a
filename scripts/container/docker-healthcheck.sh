#!/bin/bash
# The image's health check. It fails if the node does not respond, or if /readyz returns 503.
#
# It needs no settings, so it has no password or CA: with HTTPS, or if /readyz needs a password, it
# shows only that the node responds.
set -eu

address=${HTTP_ADDR:-${DUST_HTTP_ADDR:-0.0.0.0:4001}}
# Process 1 is the node, or an init process that has the node's flags among its arguments.
previous=
while IFS= read -r -d '' argument; do
  [[ $previous =~ ^--?http-addr$ ]] && address=$argument
  [[ $argument =~ ^--?http-addr= ]] && address=${argument#*=}
  previous=$argument
done </proc/1/cmdline

host=${address%:*}
host=${host//[][]/}
case $host in '' | 0.0.0.0) host=127.0.0.1 ;; ::) host=::1 ;; esac

exec 3<>"/dev/tcp/$host/${address##*:}"
# Bash writes line by line, and a TLS server hangs up after the first one.
cat >&3 <<<$'GET /readyz HTTP/1.0\r\nHost: localhost\r\n\r'
# A node that hangs blocks this until the check's timeout. A TLS server sends no line.
read -r line <&3 || exit 0
if [[ $line == HTTP/*\ 503\ * ]]; then
  # The body has the reason, which `docker inspect` shows.
  tail -n 1 <&3
  exit 1
fi
