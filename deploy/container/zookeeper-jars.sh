#!/bin/bash
# Puts zookeeper.jar and zookeeper-jute.jar of Debian 14 into a directory, from the mirror that this machine's apt uses.
# It installs nothing, and leaves apt's own lists alone. The jars run with Debian 12's Java and libraries.
#
#   zookeeper-jars.sh DIRECTORY
#
# Debian 12 has 3.8.0, which can stop committing for good (fixed with ZOOKEEPER-4785). Debian 13 has 3.9.3, which can
# lose transactions (ZOOKEEPER-4925). Before 3.9.6, any client can delete closed znodes (CVE-2026-79993).

set -euo pipefail

readonly SUITE=forky OLDEST=3.9.6
directory=$1

fail() {
    echo "zookeeper-jars.sh: $1" >&2
    exit 1
}

mirror=$(apt-get indextargets --format '$(SITE)' 'Created-By: Packages' 'Origin: Debian' 'Release: bookworm' | sed -n 1p)
[[ -n $mirror ]] || fail "apt on this machine has no source of Debian bookworm; add one and run apt-get update"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$scratch/lists/partial" "$directory"
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg target=Packages] $mirror $SUITE main" >"$scratch/sources.list"
apt=(apt-get -qq -o "Dir::Etc::SourceList=$scratch/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$scratch/lists"
    -o Dir::State::Status=/dev/null -o "Dir::Cache=$scratch" -o APT::Sandbox::User=root)
"${apt[@]}" --error-on=any update || fail "cannot read the packages of Debian $SUITE"
(cd "$scratch" && "${apt[@]}" download libzookeeper-java) || fail "cannot download libzookeeper-java of Debian $SUITE"

version=$(dpkg-deb --field "$scratch"/*.deb Version)
dpkg --compare-versions "$version" ge "$OLDEST" || fail "Debian $SUITE has ZooKeeper $version; expected $OLDEST or later"
dpkg-deb --extract "$scratch"/*.deb "$scratch/files"
install -m 0644 -t "$directory" "$scratch"/files/usr/share/java/zookeeper{,-jute}.jar
