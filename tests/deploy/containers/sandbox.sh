# The first process of a sandbox, which sandbox.py starts in new namespaces and in an empty $HOME:
#     bash sandbox.sh kubernetes|docker IMAGE_ARCHIVE...
set -euo pipefail
[ $$ = 1 ] || { echo "this script must only run in the namespaces that sandbox.py creates" >&2; exit 1; }
here=$(dirname "$0")
runtime=$1
archives=("${@:2}")
node_ip=10.50.0.1

# start PROGRAM ARGUMENT...: run a daemon, with a log of its own.
start() {
    "$@" >"$1.log" 2>&1 &
}

# retry COMMAND...: wait up to two minutes for a command to succeed.
retry() {
    for _ in $(seq 120); do
        "$@" >/dev/null 2>&1 && return
        sleep 1
    done
    "$@"
}

# Only the sysctls of this network namespace stay writable.
mount -t proc proc /proc
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys

# /sys becomes read-only, and shows only the sandbox's own cgroups.
while read -r name path; do
    mount --mkdir --bind "$path" "cgroup/$name"
done <cgroups
umount --recursive /sys
mount -t sysfs -o ro sysfs /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
while read -r name _; do
    mount --mkdir --move "cgroup/$name" "/sys/fs/cgroup/$name"
done <cgroups

# Cover every place that the daemons write to.
for folder in etc opt; do
    mkdir "$folder.upper" "$folder.work"
    mount -t overlay overlay -o "lowerdir=/$folder,upperdir=$HOME/$folder.upper,workdir=$HOME/$folder.work" "/$folder"
done
mkdir lib
mount --bind lib /var/lib
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/log
mount --bind /dev/null /dev/kmsg
# The kubelet needs shared mounts. They were made private first, so they propagate only within the sandbox.
mount --make-rshared /

hostname node1
rm -f /etc/resolv.conf /etc/hosts /etc/machine-id
echo 'nameserver 127.0.0.1' >/etc/resolv.conf
printf '127.0.0.1 localhost\n%s node1\n' $node_ip >/etc/hosts
tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id

# Both ends of the node's link are inside, so no packet can leave.
ip link add eth0 type veth peer name nowhere
ip address add $node_ip/24 dev eth0
for link in lo eth0 nowhere; do
    ip link set $link up
done
echo 1 >/proc/sys/net/ipv4/ip_forward
echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables

. "$here/$runtime.sh"
touch ready

# Wait for the test to close the pipe. Meanwhile, the shell reaps orphans.
cat >/dev/null
exit 0
