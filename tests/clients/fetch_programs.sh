#!/bin/sh
# Fetch the third-party programs that Shoal is tested against, and link them into DIRECTORY/bin.
#
#     sh tests/clients/fetch_programs.sh DIRECTORY [PROGRAM...]
#
# Nothing is installed system-wide. A program with no package for this machine is reported and its tests are skipped.
# If programs are named, only those are fetched, and a missing one is an error.
set -u
directory=$1
shift
required=$*
mkdir -p "$directory/bin" && cd "$directory" || exit 1

# link PROGRAM FOLDER [FILE]
link() {
    [ -x "$2/${3:-$1}" ] && ln -sf "../$2/${3:-$1}" "bin/$1"
}

# from_conda PROGRAM VERSION [PACKAGE]
from_conda() {
    command -v micromamba >/dev/null &&
        micromamba create --quiet --yes --prefix "$PWD/$1" --override-channels --channel conda-forge "${3:-$1}=$2" &&
        link "$1" "$1/bin"
}

# from_conda_provider PROGRAM VERSION: a Terraform provider, whose package keeps it in a plugin directory.
from_conda_provider() {
    from_conda "$1" "$2"
    for program in "$1"/plugins/*/*/*/"$2"/*/"$1"_v"$2"; do
        [ -x "$program" ] && ln -sf "../$program" "bin/$1"
    done
}

# from_debian PROGRAM SUITE [PACKAGE]: uses this machine's Debian mirror, with package lists apart from the system's.
# A second version of a program is named PROGRAM-VERSION.
from_debian() {
    package=${3:-$1}
    command -v apt-get >/dev/null || return 1
    # shellcheck disable=SC2016
    mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 '/debian/$') || return 1
    state=$PWD/apt/$2
    mkdir -p "$state/lists/partial" "$state/none"
    echo "deb $mirror $2 main" >"$state/sources.list"
    printf '%s "%s";\n' Dir::Etc::SourceList "$state/sources.list" Dir::Etc::SourceParts "$state/none" \
        Dir::State::Lists "$state/lists" Dir::Cache "$state" APT::Sandbox::User "$(id -un)" \
        Acquire::Retries 3 >"$state/apt.conf"
    (cd "$state" && apt-get -qq -c apt.conf update && apt-get -qq -c apt.conf download "$package") &&
        dpkg -x "$state/$package"_*.deb "$1" && rm "$state/$package"_*.deb && link "$1" "$1/usr/bin" "${1%-[0-9]*}"
}

# from_debian_daemon PROGRAM SUITE: also unpacks the libraries that the program needs and this machine lacks.
from_debian_daemon() {
    from_debian "$1" "$2"
    [ -x "$1/usr/sbin/$1" ] || return 1
    libraries=$(apt-get -c "$state/apt.conf" --simulate --no-install-recommends install "$1" |
        awk '$1 == "Inst" && $2 ~ /^lib/ { print $2 }')
    for library in $libraries; do
        (cd "$state" && apt-get -qq -c apt.conf download "$library") && dpkg -x "$state/$library"_*.deb "$1" || return 1
    done
    folders=$(printf '%s:' "$PWD/$1"/usr/lib/*-linux-*)
    printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' "${folders%:}" "$PWD/$1/usr/sbin/$1" >"bin/$1"
    chmod +x "bin/$1"
}

# fetch SOURCE PROGRAM VERSION [PACKAGE]
fetch() {
    case " ${required:-$2} " in
        *" $2 "*) ;;
        *) return ;;
    esac
    [ -x "bin/$2" ] || "from_$1" "$2" "$3" "${4:-}" ||
        echo "$2: no package from $1 ($3) here; its tests cannot run" >&2
}

fetch debian serf bookworm
fetch debian victoria-metrics bookworm
fetch debian consul bullseye
fetch debian prometheus sid
fetch debian promtool sid
fetch debian promtool-2.42 bookworm prometheus  # the oldest version that the manual names
fetch debian prometheus-2.24 bullseye prometheus  # later releases of Debian build it without Consul service discovery
fetch debian prometheus-alertmanager sid
link amtool prometheus-alertmanager/usr/bin
fetch debian_daemon haproxy bookworm
fetch debian_daemon unbound bookworm
fetch conda traefik 3.7.1
fetch conda nomad 1.11.3
fetch conda tofu 1.11.5 opentofu
fetch conda_provider terraform-provider-consul 2.23.0
fetch conda docker-compose 5.5.1
fetch conda ansible-playbook 2.20.3 ansible-core  # 2.19 does not support Python 3.14, which conda chooses

for program in $required; do
    [ -x "bin/$program" ] && continue
    echo "$program is required: fetching needs apt-get and micromamba, or put it in $directory/bin yourself" >&2
    exit 1
done
echo "In $directory/bin:" bin/* | sed 's, bin/, ,g'
