#!/bin/sh
# Run the steps of `make release`, which are targets of the Makefile: `sh tools/release.sh RECORD STEP...`.
#
# The steps take hours, so a failure stops none of the others. The directory RECORD remembers the steps that have
# passed, and the tests that have passed within a step that has not. Another run with that directory repeats the rest.
set -u
record=$1
shift
mkdir -p "$record"
commit=$(git describe --always --dirty --exclude '*' 2>/dev/null || echo "an unknown commit")

for step; do
    if [ ! -e "$record/$step.passed" ] && "${MAKE:-make}" --keep-going --no-print-directory "$step" PASSED="$record/$step.tests"; then
        echo "$commit" >"$record/$step.passed"
    fi
done

status=0
echo "== Steps of the release"
for step; do
    if [ -e "$record/$step.passed" ]; then
        echo "make $step passed at $(cat "$record/$step.passed")"
    else
        echo "make $step FAILED"
        status=1
    fi
done
[ "$status" = 0 ] || echo 'After a fix, `make release REPEAT=failed` runs only what has not passed.'
exit "$status"
