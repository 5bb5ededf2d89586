#!/usr/bin/env bash
# Run the README's `make up` and `make test` as a new reader would: `bash tests/platforms/stranger.sh`.
#
# The reader is not root, has no compiler, and unpacks a source archive into a path with a space. The shell has a proxy,
# umask 077 and a time zone of +5:45. The tests run in a network namespace with nothing but IPv4 loopback.
# The interpreter is the newest on conda-forge, unless PYTHON names one that every user may run. This needs root.
#
# CI runs `make test` only here, so the tests that the reader skips run afterwards, as root and in this checkout.
set -euo pipefail
cd "$(dirname "$0")/../.."

READER=nobody
UP_TIMEOUT_S=600

work=$(mktemp -d /tmp/stranger.XXXXXX)
home=$work/first.last
source="$home/My Projects/shoal"
passed=$home/passed-tests
up_pid=

clean_up() {
    [ -z "$up_pid" ] || stop_cluster || true
    rm -rf "$work"
}
trap clean_up EXIT

# Only the variables that lead pip to its index pass through.
mapfile -t index_settings < <(env | grep -iE '^(PIP_(CERT|.*INDEX_URL|TRUSTED_HOST)|SSL_CERT_(FILE|DIR)|(https|no)_proxy)=')
as_reader=(
    setpriv --reuid "$READER" --regid "$(id -g "$READER")" --clear-groups
    env -i --default-signal --chdir "$source" "${index_settings[@]}"
    HOME="$home" TMPDIR="$home/tmp" PATH="$work/bin:/usr/bin:/bin" LANG=C TZ='<+0545>-5:45'
    http_proxy=http://127.0.0.1:9 CC=false CXX=false CI=1
)

install_python() {
    if [ -z "${PYTHON:-}" ]; then
        # Copies, because links would lead into root's package cache.
        micromamba create --quiet --yes --always-copy --prefix "$work/python" -c conda-forge python >/dev/null
    fi
    mkdir "$work/bin"
    ln -s "${PYTHON:-$work/python/bin/python3}" "$work/bin/python3"
    chmod 755 "$work" "$work/bin"
    "$work/bin/python3" -VV
}

unpack_source() {
    mkdir -p "$source" "$home/tmp"
    if [ -e .git ]; then
        # The archive has the uncommitted changes too, which the rest of CI tests. They go into a separate index and
        # object store, because root's files would make the repository unusable for its owner.
        GIT_ALTERNATE_OBJECT_DIRECTORIES=$(git rev-parse --path-format=absolute --git-path objects)
        export GIT_ALTERNATE_OBJECT_DIRECTORIES GIT_INDEX_FILE=$work/index GIT_OBJECT_DIRECTORY=$work/objects
        mkdir "$GIT_OBJECT_DIRECTORY"
        git add --all
        git archive "$(git write-tree)"
    else
        tar --create --exclude './.[a-z]*' --exclude ./build --exclude ./site --exclude '*.egg-info' .
    fi | tar --extract --no-same-permissions --directory "$source"
    chown -R "$READER:" "$home"
}

count_alive() {
    local environment
    environment=$(find "$home/tmp" -name n1.env)
    [ -n "$environment" ] || return 0
    "${as_reader[@]}" sh -c '. "$0" && shoal members' "$environment" | grep -c ' alive ' || true
}

start_cluster() {
    "${as_reader[@]}" setsid make up &
    up_pid=$!
    local deadline=$((SECONDS + UP_TIMEOUT_S))
    until [ "$(count_alive)" = 5 ]; do
        if ! kill -0 "$up_pid" 2>/dev/null || [ "$SECONDS" -gt "$deadline" ]; then
            echo "make up did not show five live nodes" >&2
            exit 1
        fi
        sleep 1
    done
}

# As Ctrl-C does. make then reports the interruption in its exit status.
stop_cluster() {
    kill -INT -- "-$up_pid" 2>/dev/null
    wait "$up_pid" || true
    up_pid=
}

install_python
umask 077
unpack_source

start_cluster
stop_cluster

"${as_reader[@]}" make python-clients # what `make test` downloads
without_ipv6='ip link set lo up && { ip -6 addr flush dev lo || true; } && exec "$@"'
unshare --net sh -c "$without_ipv6" sh "${as_reader[@]}" make test PASSED="$passed"

# The rest of CI runs as root, which skips these.
"${as_reader[@]}" .venv/bin/python -m pytest -q -p tests.support.no_skips -m unprivileged

umask 022
make --no-print-directory test-fast PASSED="$passed"
