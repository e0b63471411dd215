#!/bin/sh
# Runs a worker on whichever host leads. It exits when it loses the lead, so let systemd restart it.
#
#   qctl elect --create-log DISK -- sh worker.sh

send() { printf '%s\n' "$1" >&"$QCTL_ELECT_FD"; }

work() {
  while :; do
    echo "working in term $term"
    sleep 1
  done
}

send '{"op":"campaign"}'
# qctl writes no spaces between tokens, and escapes the quotes within a text.
while read -r line <&"$QCTL_ELECT_FD"; do
  case $line in
    *'"event":"elected"'*)
      term=${line#*'"term":'}
      term=${term%%[!0-9]*}
      send '{"op":"put","key":"last-worker","value":"node '"$QCTL_NODE"'"}'
      work &
      worker=$!
      ;;
    *'"event":"ping"'*)
      kill -0 "$worker" || exit 1
      send '{"op":"pong"}'
      ;;
    *'"event":"lost"'*)
      # A shell cannot find all that its worker has started, so it must not resign. When it exits,
      # qctl kills every descendant before another node leads.
      exit 1
      ;;
    *'"event":"error"'*)
      printf '%s\n' "$line" >&2
      ;;
  esac
done
