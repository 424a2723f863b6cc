# Prepares the terminal of the Kubernetes test, and gives the nodes their images.

# Runs a command on the node $1.
on() {
    nsenter --net --mount --target "$(<~/"$1".pid)" "${@:2}"
}

# Prints the nodes whose interface has an XDP program.
attached() {
    local name
    for name in edge-{1,2,3}; do
        ip -n $name link show eth0 | grep -q xdp && printf '%s ' $name
    done
    echo .
}

# Prints the logs of all daemons.
node_logs() {
    kubectl -n weir logs --selector app.kubernetes.io/name=weir-node --container weir-node --tail 50
}

printf 'FROM weir:0.1.0\nENTRYPOINT ["sleep", "infinity"]\n' | docker build --quiet --tag pause:test - &&
    docker tag weir:0.1.0 weir:0.1.1 &&
    docker tag weir-ratelimit:0.1.0 weir-ratelimit:0.1.1 &&
    docker save --output /run/images.tar pause:test weir{,-ratelimit}:0.1.{0,1} weir-zookeeper:3.8 &&
    for name in edge-{1,2,3}; do on $name ctr --namespace k8s.io images import - </run/images.tar; done &&
    rm /run/images.tar
