#!/bin/bash
# Installs packages in a directory with a minimal Debian 12, from the mirror that this machine's apt uses.
# It creates the directory if necessary, and needs root and debootstrap.
#
#   debian-tree.sh DIRECTORY [PACKAGE...]

set -euo pipefail

readonly SUITE=bookworm
tree=$1
shift

fail() {
    echo "debian-tree.sh: $1" >&2
    exit 1
}

# Runs a command whose mounts end with it, and shows its output only if it fails. The tree lacks this
# machine's locales and temporary directory, so the command gets no variables but those of a proxy.
isolated() {
    local output
    output=$(env --ignore-environment PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive \
        ${http_proxy:+"http_proxy=$http_proxy"} ${https_proxy:+"https_proxy=$https_proxy"} ${no_proxy:+"no_proxy=$no_proxy"} \
        unshare --mount --pid --fork --kill-child "$@" 2>&1) || { tail -n 30 <<<"$output" >&2; return 1; }
}

# One line of sources.list for each of Debian's own repositories of $SUITE that apt uses.
sources=$(apt-get indextargets --format '$(ORIGIN) $(SITE) $(RELEASE) $(COMPONENT)' 'Created-By: Packages' |
    awk -v suite="$SUITE" '$1 == "Debian" && $3 ~ "^" suite "(-|$)" { print "deb", $2, $3, $4 }' | sort -u)
mirror=$(awk -v suite="$SUITE" '$3 == suite { print $2; exit }' <<<"$sources")
[[ -n $mirror ]] || fail "apt on this machine has no source of Debian $SUITE; add one and run apt-get update"
eval "$(apt-config shell http_proxy Acquire::http::Proxy)"

umask 022
[[ -d $tree ]] || isolated debootstrap --variant=minbase "$SUITE" "$tree" "$mirror" || fail "debootstrap failed"
cp /etc/resolv.conf "$tree/etc/resolv.conf"
printf '%s\n' "$sources" >"$tree/etc/apt/sources.list"
isolated chroot "$tree" sh -ec '
    mount -t proc proc /proc
    apt-get -q -o Acquire::Languages=none update
    apt-get -q -y -o DPkg::Options::=--force-unsafe-io --no-install-recommends dist-upgrade "$@"
    apt-get clean' install "$@" || fail "apt-get could not install $*"
# No trace of the mirror stays.
rm -rf "$tree"/etc/resolv.conf "$tree"/etc/apt/sources.list "$tree"/var/lib/apt/lists/* "$tree"/var/log/*.log \
    "$tree"/usr/share/{doc,locale}/*
find "$tree/usr/share/man" ! -type d -delete
