# The start of every sandbox's script, which is the first process of its namespaces and runs in its directory.

set -eu
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/log
ip link set lo up

# Repeats a command until it succeeds, for at most three minutes.
wait_for() {
    local deadline=$((SECONDS + 180))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || { "$@"; return; }
        sleep 0.3
    done
}

# Keeps all changes of the directory $1 in memory.
private_copy() {
    local layers
    layers=$(mktemp -d -p /run)
    mkdir "$layers"/{upper,scratch}
    mount -t overlay overlay -o "lowerdir=$1,upperdir=$layers/upper,workdir=$layers/scratch" "$1"
}

# Creates the network namespaces edge-1 to edge-3, with the addresses 192.0.2.11 to 192.0.2.13 on eth0.
# The sandbox itself is their router, 192.0.2.1.
three_hosts() {
    local number
    ip link add hosts type bridge
    ip address add 192.0.2.1/24 dev hosts
    ip link set hosts up
    for number in 1 2 3; do
        ip netns add edge-$number
        ip link add edge-$number master hosts up type veth peer name eth0 netns edge-$number
        ip -n edge-$number -batch - <<END
link set lo up
link set eth0 up
address add 192.0.2.1$number/24 dev eth0
route add default via 192.0.2.1
END
    done
}
