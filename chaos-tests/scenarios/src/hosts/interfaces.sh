# Makes one interface of each kind from the cards of a machine, and gives each a default route.
set -e
ip link set card1 mtu 9000
ip link set card2 mtu 9000

# The module has made a bond of its own.
ip link delete bond0
ip link add bond0 address 02:00:00:00:01:05 type bond mode balance-xor
ip link set card5 master bond0
ip link set card6 master bond0

ip link add bond1 address 02:00:00:00:01:07 type bond mode balance-xor
ip link set card7 master bond1
ip link set card8 master bond1
ip link add link bond1 name bond1.7 type vlan id 7

ip link add br0 address 02:00:00:00:01:09 type bridge forward_delay 0
ip link set card9 master br0
ip link set card10 master br0

# A router in a namespace of its own sends the packets of card11 through the tunnels.
ip netns add router
ip link set card11 netns router
ip link add underlay type veth peer name underlay netns router
ip address add 10.0.0.1/24 dev underlay
ip -n router address add 10.0.0.2/24 dev underlay
ip netns exec router sysctl -qw net.ipv4.ip_forward=1
for kind in gre ipip; do
    ip link add "${kind}1" type $kind local 10.0.0.1 remote 10.0.0.2
    ip -n router link add "${kind}1" type $kind local 10.0.0.2 remote 10.0.0.1
done
umask 077
wg genkey >/tmp/host.key
wg genkey >/tmp/router.key
ip link add wg1 type wireguard
ip -n router link add wg1 type wireguard
wg set wg1 listen-port 51820 private-key /tmp/host.key peer "$(wg pubkey </tmp/router.key)" allowed-ips 0.0.0.0/0
ip netns exec router wg set wg1 private-key /tmp/router.key \
    peer "$(wg pubkey </tmp/host.key)" allowed-ips 0.0.0.0/0 endpoint 10.0.0.1:51820 persistent-keepalive 25

# Two tunnels of IPsec from the router: one with an interface at each end, and one with only a policy at this end.
ip link add xfrm1 type xfrm if_id 1
for tunnel in 1 2; do
    ends="src 10.0.0.2 dst 10.0.0.1 proto esp spi 0x10$tunnel reqid $tunnel mode tunnel"
    here=$([ $tunnel = 2 ] || echo if_id 1)
    ip xfrm state add $ends $here auth digest_null '' enc 'ecb(cipher_null)' ''
    ip xfrm policy add dst 192.0.2.$((13 + tunnel)) dir in $here tmpl $ends
    ip -n router link add xfrm$tunnel type xfrm if_id $tunnel
    ip -n router xfrm state add $ends if_id $tunnel auth digest_null '' enc 'ecb(cipher_null)' ''
    ip -n router xfrm policy add dst 192.0.2.$((13 + tunnel)) dir out if_id $tunnel tmpl $ends
done

for interface in $(ls /sys/class/net | grep -E '^(card|bond[01]|br|underlay|gre1|ipip1|wg1|xfrm1)'); do
    ip link set "$interface" up
done
for interface in card11 underlay gre1 ipip1 wg1 xfrm1 xfrm2; do ip -n router link set $interface up; done
ip -n router route add default dev card11
ip -n router route add 192.0.2.11 dev gre1
ip -n router route add 192.0.2.12 dev ipip1
ip -n router route add 192.0.2.13 dev wg1
ip -n router route add 192.0.2.14 dev xfrm1
ip -n router route add 192.0.2.15 dev xfrm2

# The neighbours. The tc program ends the search for further filters, so Weir has to come before it.
xdp-filter load --mode native card12
bpftool prog loadall /neighbours.o /sys/fs/bpf/neighbours
tc qdisc add dev card13 clsact
tc filter add dev card13 ingress pref 1 bpf direct-action pinned /sys/fs/bpf/neighbours/tc_accept

metric=1
for interface in card0 card1 card2 card3 card4 bond0 bond1.7 br0 gre1 ipip1 wg1 xfrm1 card12 card13 card14; do
    ip route add default dev $interface metric $((metric++))
done
