#!/bin/busybox sh
# The first process of an emulated machine. It ends in a shell that reads commands from the console.
/bin/busybox --install -s /bin
export PATH=/usr/bin:/bin NO_COLOR=1 PS1= PS2=
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mount -t bpf bpf /sys/fs/bpf
# The kernel's own packets would be counted too.
echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6
for module in /modules/*; do insmod "$module"; done
# BusyBox's shell prefers its own commands.
[ -e /usr/bin/ip ] && alias ip=/usr/bin/ip tc=/usr/bin/tc
# The clock runs on while the emulator waits for a CPU, so the default timeout may pass without any work.
alias weir='weir --timeout 9min'
# Each card gets the last byte of its address as its number.
for card in /sys/class/net/eth*; do
    ip link set "${card##*/}" name "card$((0x$(cut -c 16-17 "$card/address")))"
done
ip link set lo up
ip address add 192.0.2.1/24 dev lo
stty -echo
echo ready
while read -r number line; do
    eval "$line" </dev/null
    printf '\nend %s %s\n' "$number" $?
done
