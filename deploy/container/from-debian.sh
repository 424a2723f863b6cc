#!/bin/bash
# Makes the images of the Dockerfile without a registry: on a minimal Debian from the mirror that this
# machine's apt uses, with programs that are built here. Needs root, debootstrap and docker.
#
#   deploy/container/from-debian.sh                  build the programs, make the images
#   deploy/container/from-debian.sh --binaries DIR   take weir-node, weir-gate, weir and ratelimit from DIR
#   deploy/container/from-debian.sh --ratelimit      make only the image of the rate limit service
#
# The images `weir-base` with Debian's packages are made once: remove them for newer packages.

set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
repository=${here%/deploy/container}
binaries=
programs=(weir-node weir-gate weir ratelimit)
crates=(-p weir-node -p weir-gate -p weir)
# Images, by their stages in the Dockerfile.
declare -A images=([zookeeper]=weir-zookeeper:3.9 [prometheus]=weir-prometheus:2.42 [ratelimit]=weir-ratelimit:0.8.0 [node]=weir:0.8.0)

usage() {
    sed -n '2,/^$/s/^# \{0,1\}//p' "${BASH_SOURCE[0]}"
}

fail() {
    echo "from-debian.sh: $1" >&2
    exit "${2:-1}"
}

step() {
    echo "== $1" >&2
}

# Prints the instructions of the stage $1, without its FROM.
instructions() {
    awk -v stage="$1" '$1 == "FROM" { is_wanted = $NF == stage; next } is_wanted' "$here/Dockerfile"
}

packages() {
    instructions "$1" | sed -n 's/^ARG PACKAGES="\(.*\)"$/\1/p'
}

# Prints the name of the image with the packages of the stage $1. On it, the stage's apt-get needs no network.
base() {
    echo "weir-base:$1-$(packages "$1" | cat - "$here"/{debian-tree,zookeeper-jars}.sh | sha256sum | cut -c 1-12)"
}

has_base() {
    docker image inspect "$(base "$1")" >/dev/null 2>&1
}

make_image() {
    local stage=$1
    if ! has_base "$stage"; then
        cp -a "$scratch/minimal" "$scratch/$stage"
        packages "$stage" | xargs "$here/debian-tree.sh" "$scratch/$stage"
        [[ $stage != zookeeper ]] || "$here/zookeeper-jars.sh" "$scratch/$stage/usr/share/java"
        tar -C "$scratch/$stage" --numeric-owner --exclude='./dev/*' -c . | docker import - "$(base "$stage")"
    fi
    { echo "FROM $(base "$stage")"; instructions "$stage" | sed 's/ --from=builder / /'; } |
        docker build --quiet --network none --tag "${images[$stage]}" --file - "$scratch/context"
    step "${images[$stage]} is made"
}

while [[ $# -gt 0 ]]; do
    case $1 in
    --binaries) binaries=${2:?"--binaries needs a directory"}; shift 2 ;;
    --ratelimit) programs=(ratelimit) crates=(-p weir-gate); unset 'images['{zookeeper,prometheus,node}']'; shift ;;
    --help | -h) usage; exit 0 ;;
    *) usage >&2; fail "unknown argument $1" 2 ;;
    esac
done

[[ $EUID -eq 0 ]] || fail "debootstrap needs root"
for tool in debootstrap docker unshare strip; do
    command -v "$tool" >/dev/null || fail "no $tool: apt-get install debootstrap docker.io util-linux binutils"
done
docker version >/dev/null || fail "no Docker daemon answers: start one, or set DOCKER_HOST"

if [[ -z $binaries ]]; then
    step "building ${programs[*]}"
    # This chore installs the compiler for the kernel program.
    [[ ! -v images[node] ]] || (cd "$repository" && cargo xtask ebpf >/dev/null)
    (cd "$repository" && cargo build --release --locked "${crates[@]}")
    binaries=${CARGO_TARGET_DIR:-$repository/target}/release
elif [[ -v images[node] && ! -e $binaries/ratelimit ]]; then
    step "$binaries has no ratelimit, so ${images[ratelimit]} is left out"
    unset 'images[ratelimit]' 'programs[-1]'
fi
for program in "${programs[@]}"; do
    [[ -x $binaries/$program ]] || fail "no $program in $binaries"
done

scratch=$(mktemp -d "${TMPDIR:-/tmp}/weir-images.XXXXXX")
trap 'wait; rm -rf --one-file-system "$scratch"' EXIT
install -D --strip -t "$scratch/context/programs" "${programs[@]/#/$binaries/}"
install -D -t "$scratch/context/deploy/container" "$here"/{weir-health,ratelimit-entry,zookeeper-jars.sh}

for stage in "${!images[@]}"; do
    if ! has_base "$stage" && [[ ! -d $scratch/minimal ]]; then
        step "minimal Debian"
        "$here/debian-tree.sh" "$scratch/minimal"
    fi
done
jobs=()
for stage in "${!images[@]}"; do
    make_image "$stage" >/dev/null &
    jobs+=($!)
done
for job in "${jobs[@]}"; do
    wait "$job"
done

for program in "${programs[@]}"; do
    docker run --rm --network none --entrypoint "$program" "${images[$program]:-${images[node]}}" --version ||
        fail "$program does not run on Debian 12: build it there, or use the Dockerfile"
done
