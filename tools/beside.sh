#!/bin/sh
# Run two commands at once: `sh tools/beside.sh 'BACKGROUND COMMAND' COMMAND...`. It fails if either does.
# The output of the first follows that of the second, so that the two do not mix and no error scrolls away.
set -u
log=$(mktemp)
trap 'rm -f "$log"' EXIT

eval "exec $1" >"$log" 2>&1 &
background=$!
shift

# A shell's background jobs ignore Ctrl-C.
trap 'kill "$background" 2>/dev/null; exit 130' HUP INT TERM

status=0
"$@" || status=$?
wait "$background" || status=$?
cat "$log"
exit "$status"
