# Prepares a terminal for the test of the rate limit service.

# Changes to a directory with edited copies of the user's files. They allow $1 requests a day, and their timeouts
# suit a development build on a busy machine. Envoy responds with 500 if a call fails, so that the test notices.
edit_files() {
    mkdir ~/ratelimit && cd ~/ratelimit && cp -RH ~/deploy . &&
        sed -i -e "s/unit: minute, requests_per_unit: 600/unit: day, requests_per_unit: $1/" \
            -e 's/^\( *\)env:$/&\n\1  - { name: WEIR_PEERS_TIMEOUT, value: 2s }\n\1  - { name: LOG_LEVEL, value: info }/' \
            deploy/kubernetes/ratelimit*.yaml &&
        sed -i 's/timeout: 0.1s/timeout: 2.5s/; s/failure_mode_deny: false/failure_mode_deny: true/; s/trusted_hops: 0/trusted_hops: 1/' \
            deploy/examples/envoy.yaml
}

# Starts Envoy on the router, with the cluster's DNS.
start_envoy() {
    echo 'nameserver 192.0.2.1' >resolv.conf
    setsid --fork unshare --mount sh -c 'mount --bind resolv.conf /etc/resolv.conf && exec "$0" "$@"' \
        ~/envoy --config-path deploy/examples/envoy.yaml --concurrency 1 --disable-hot-restart >envoy.log 2>&1
}

# Prints the JSONPath $1 of the list of all servers' pods.
servers() {
    kubectl get pods --selector app.kubernetes.io/name=weir-ratelimit --output "jsonpath=$1"
}

# Succeeds if there are exactly $1 pods, and Envoy uses all of them and no others.
has_servers() {
    local pods healthy
    pods=$(servers '{range .items[*]}{.status.podIP}:8081{"\n"}{end}' | sort)
    healthy=$(curl -sS 127.0.0.1:9901/clusters | sed -n 's/^ratelimit::\(.*\)::health_flags::healthy$/\1/p' | sort)
    echo "pods: $pods; healthy in Envoy: $healthy"
    [[ $(wc -w <<<"$pods") == "$1" && $pods == "$healthy" ]]
}

# Succeeds if each of $1 servers has a link to all others.
are_linked() {
    servers '{range .items[*]}{.status.podIP}:9090/metrics {end}' | xargs curl -sS | grep -cx "weir_peers_reachable $(($1 - 1))" | grep -x "$1"
}

# Succeeds if every server allows $1 requests a day.
has_quota() {
    local addresses address call='{"domain": "edge", "descriptors": [{"entries": [{"key": "remote_address", "value": "probe"}]}]}'
    addresses=$(servers '{..status.podIP}') || return
    for address in $addresses; do
        curl -sS -d "$call" "$address:8080/json" | grep -E "\"requestsPerUnit\": ?$1\b" || return
    done
}

# Sends SIGKILL to the first server. Deleting its pod would send SIGTERM first, even with --force.
kill_server() {
    local name container
    read -r name container <<<"$(servers '{.items[0].spec.nodeName} {.items[0]..containerID}')"
    on "$name" ctr --namespace k8s.io tasks kill --signal SIGKILL "${container#containerd://}"
}

# Keeps the logs of the present servers in the directory `logs`, since the kubelet removes them with their pods.
keep_logs() {
    mkdir -p logs && cp --recursive --link --force ~/edge-?/log/pods/default_ratelimit-* logs
}
