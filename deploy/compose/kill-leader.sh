#!/bin/bash
# Kills the leader's daemon in the running demonstration, shows the fleet without it, and starts it again.
#
#   kill-leader.sh [SECONDS]      the time for which the daemon stays away; 10 by default

set -euo pipefail

readonly MAX_WAIT_SECONDS=60
away=${1:-10}
if [[ ! $away =~ ^[0-9]{1,4}$ ]]; then
    sed -n '2,/^$/s/^# \{0,1\}//p' "$0"
    [[ $away == --help || $away == -h ]] && exit 0 || exit 2
fi
cd "$(dirname "$0")"
compose=(docker compose)
"${compose[@]}" version >/dev/null 2>&1 || compose=(docker-compose)

fail() {
    echo "kill-leader.sh: $1" >&2
    exit 1
}

# Prints the leader's name according to the node $1, or nothing.
leader() {
    "${compose[@]}" exec -T "$1" weir status 2>/dev/null </dev/null | sed -n 's/^leader  *\(node[0-9]\).*/\1/p' || true
}

# Waits until the node $1 names another leader than $2, and prints its name.
next_leader() {
    local deadline=$((SECONDS + MAX_WAIT_SECONDS)) name
    until name=$(leader "$1") && [[ -n $name && $name != "$2" ]]; do
        ((SECONDS < deadline)) || fail "$1 has had no leader for $MAX_WAIT_SECONDS s; see \`${compose[*]} logs $1\`"
        sleep 0.2
    done
    echo "$name"
}

running=$("${compose[@]}" ps --services --filter status=running | grep -c '^node') || true
((running == 3)) || fail "$running of 3 daemons run, and the fleet needs two after the kill; run \`${compose[*]} up -d\` first"
# A daemon that has just started gets its vote after some seconds.
until [[ $("${compose[@]}" exec -T node1 weir voters 2>/dev/null </dev/null | grep -c '^node[0-9] .* live') == 3 ]]; do
    ((SECONDS < MAX_WAIT_SECONDS)) || fail "the fleet has fewer than three voters; see \`${compose[*]} exec node1 weir status\`"
    sleep 0.5
done
old=$(next_leader node1 '')
witness=node$((${old#node} % 3 + 1))
echo "Killing $old, the leader."
trap '"${compose[@]}" start "$old"' EXIT
"${compose[@]}" kill "$old"
new=$(next_leader "$witness" "$old")
echo "$new leads now. When the lease of $old has ended, its kernel admits only its floor, and the others share the rest."
sleep "$away"
"${compose[@]}" exec -T "$witness" weir nodes </dev/null
echo "Starting $old again."
