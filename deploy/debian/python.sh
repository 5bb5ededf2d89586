#!/bin/sh
# Copy the interpreter that the package brings into TARGET: `python.sh WORK TARGET`. It will run from
# /usr/lib/shoal/python. Debian has no Python that is recent enough, so this is conda-forge's build, at the newest patch
# release of the version that pyproject.toml requires.
# The whole environment, which also has pip, stays in WORK/python.
set -eu
work=$(realpath "$1")
target=$2
series=$(sed -n 's/^requires-python = ">=\(.*\)"$/\1/p' pyproject.toml)
full=$work/python
library=$target/lib/python$series

command -v micromamba >/dev/null || { echo "The package needs micromamba, to fetch its Python." >&2; exit 1; }
CONDA_PKGS_DIRS=$work/conda micromamba create --quiet --yes --always-copy --no-pyc --override-channels -c conda-forge \
    --prefix "$full" --relocate-prefix /usr/lib/shoal/python "python=$series" >/dev/null

# copy FILE DESTINATION: copy a file of the environment, and the licenses of the conda package that it belongs to.
# SQLite has none, because it is in the public domain.
copy() {
    cp -L "$full/$1" "$2"
    original=$(find "$work/conda" -path "*/$1")
    package=${original%"/$1"}
    if [ -d "$package/info/licenses" ]; then
        cp -RT "$package/info/licenses" "$target/licenses/${package##*/}"
    fi
}

mkdir -p "$target/bin" "$target/lib" "$target/ssl" "$target/licenses"
copy "bin/python$series" "$target/bin/python3"
cp -R "$full/lib/python$series" "$library"
(
    cd "$library"
    rm -rf config-* curses ensurepip idlelib site-packages test tkinter turtle.py turtledemo
    cd lib-dynload
    rm -f ./*test* _curses* _tkinter* readline* xx*
    # conda-forge's libuuid comes with the license of util-linux instead of its own. The module `uuid` works without it.
    rm -f _uuid*
)

# Only the shared libraries that the remaining modules load.
for module in "$library"/lib-dynload/*.so; do
    ldd "$full/lib/python$series/lib-dynload/${module##*/}"
done | sed -n "s|.* => $full/.*/\(.*\) (0x.*|\1|p" | sort -u | while read -r name; do
    copy "lib/$name" "$target/lib"
done
chmod -R u=rwX,go=rX "$target"

# Trust the host's CAs, as the system's OpenSSL does, instead of conda-forge's list.
ln -s /etc/ssl/certs "$target/ssl/certs"
ln -s /etc/ssl/certs/ca-certificates.crt "$target/ssl/cert.pem"
