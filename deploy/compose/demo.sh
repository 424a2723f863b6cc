#!/bin/bash
# The service `demo`: waits for the fleet, applies its limits, sends traffic, and prints what happens to it.

set -uo pipefail
cd "$(dirname "$0")" || exit
# Docker passes the user's proxy to containers, and no proxy reaches this network.
export no_proxy='*'

readonly HOSTS=(198.19.53.{21,22,23})
# Packets a second to the hosts. The largest rate moves on to the next host after each turn.
readonly RATES=(3000 1000 500)
readonly TURN_SECONDS=20
readonly TURNS=180
readonly REPORT_SECONDS=5
readonly MAX_WAIT_SECONDS=300

# Repeats a command until it succeeds. $1 names what it waits for.
wait_for() {
    local subject=$1 deadline=$((SECONDS + MAX_WAIT_SECONDS)) output
    shift
    echo "waiting for $subject"
    until output=$("$@" 2>&1); do
        ((SECONDS < deadline)) || { echo "gave up on $subject: $output"; exit 1; }
        sleep 1
    done
}

# Requests $1, a port with a path, from every host. Further arguments are for curl.
from_all_hosts() {
    curl --silent --max-time 2 "${@:2}" "${HOSTS[@]/%/:$1}"
}

has_zookeeper() {
    [[ $(from_all_hosts 9600/metrics --show-error) == *'weir_zookeeper_connected 1'* ]]
}

apply() {
    weir --address "https://${HOSTS[RANDOM % 3]}:7946" apply "config/$1"
}

send_packets() {
    for ((turn = 0; turn < TURNS; turn++)); do
        targets=()
        for index in 0 1 2; do targets+=("${HOSTS[(index + turn) % 3]}=${RATES[index]}"); done
        bash traffic.sh --seconds $TURN_SECONDS "${targets[@]}" >/dev/null
    done
}

# Prints the protobuf field $1 with the bytes $2, of which there are fewer than 128.
field() {
    printf '%b%s' "$(printf '\\x%02x' $(($1 << 3 | 2)) ${#2})" "$2"
}

# Calls the rate limit service $1 as Envoy does, with the domain $2 and a descriptor with the key $3.
call_ratelimit() {
    local request
    request=$(field 1 "$2"; field 2 "$(field 1 "$(field 1 "$3"; field 2 acme)")")
    printf '\0\0\0\0%b%s' "$(printf '\\x%02x' ${#request})" "$request" |
        curl --silent --max-time 2 --http2-prior-knowledge --header 'content-type: application/grpc' --data-binary @- \
            --output /dev/null "$1:8081/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit"
}

# Sends requests until the next report, and prints the bodies and statuses of the responses.
send_requests() {
    local end=$((SECONDS + REPORT_SECONDS))
    call_ratelimit ratelimit1 unknown tenant
    while ((SECONDS < end)); do
        from_all_hosts '8080/api/[1-4]' --write-out '\nstatus %{http_code}\n'
        call_ratelimit "ratelimit$((RANDOM % 2 + 1))" edge tenant
        call_ratelimit "ratelimit$((RANDOM % 2 + 1))" edge trial
        sleep 0.9
    done
}

# Prints the rate of the packets with the verdict $1, according to Prometheus.
packets() {
    local query="round(sum(rate(weir_packets_total{limit!='',verdict='$1'}[${REPORT_SECONDS}s])))"
    curl --silent --max-time 2 prometheus:9090/api/v1/query --data-urlencode "query=$query" | sed -n 's/.*,"\([0-9]*\)"].*/\1/p'
}

for file in limits.toml edge.toml; do
    output=$(weir check config/$file) || { echo "$output"; exit 1; }
done
wait_for ZooKeeper has_zookeeper
wait_for "a leader to apply limits.toml" apply limits.toml
wait_for "the fleet to store edge.toml" apply edge.toml
wait_for "the gates" from_all_hosts 9601/readyz --show-error --fail-early --fail-with-body
send_packets &
for ((report = 0; report < TURNS * TURN_SECONDS / REPORT_SECONDS; report++)); do
    ((report % 12)) || cat <<END

The limits are in force.
  console           $CONSOLE
  gateway           $GATEWAY
  kill the leader   deploy/compose/kill-leader.sh

END
    responses=$(send_requests)
    printf 'packets/s: %4s passed, %4s dropped   requests: %2s got 200, %2s got 429\n' "$(packets passed)" "$(packets dropped)" \
        "$(grep -c '^status 200' <<<"$responses")" "$(grep -c '^status 429' <<<"$responses")"
done
echo "The traffic has ended. \`docker compose start demo\` sends more."
