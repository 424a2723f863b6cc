# Starts Kubernetes in a sandbox: the control plane, DNS and kube-proxy on the router, and three nodes.
# Its single token and its open kubelets suit only a network without other users.

private_copy /usr/libexec
three_hosts
ip route add 10.96.0.0/16 dev hosts
configuration=$HOME/.kube/config

token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
openssl genrsa -out accounts.key 2048
etcd --data-dir /run/etcd >etcd.log 2>&1 &
kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=192.0.2.1 --cert-dir=certificates \
    --service-cluster-ip-range=10.96.0.0/16 --authorization-mode=RBAC --token-auth-file=tokens.csv \
    --service-account-{key-file,signing-key-file}=accounts.key --service-account-issuer=https://192.0.2.1:6443 \
    --kubelet-preferred-address-types=InternalIP >apiserver.log 2>&1 &
kubectl config set-cluster test --server=https://192.0.2.1:6443 --certificate-authority="$PWD/certificates/apiserver.crt"
kubectl config set-credentials admin --token="$token"
kubectl config set-context test --cluster=test --user=admin
kubectl config use-context test
wait_for kubectl get --raw /readyz

kube-controller-manager --kubeconfig="$configuration" --leader-elect=false --root-ca-file=certificates/apiserver.crt \
    --service-account-private-key-file=accounts.key >controllers.log 2>&1 &
kube-scheduler --kubeconfig="$configuration" --leader-elect=false >scheduler.log 2>&1 &
printf '.:53 {\n kubernetes cluster.local {\n  kubeconfig .kube/config test\n }\n}\n' >Corefile
coredns >dns.log 2>&1 &

# Becomes the node with the number $1, in namespaces of its own.
node() {
    local name=edge-$1 group=$CGROUP/edge-$1 setting hierarchy
    mkdir -p "$name"/{log,cni,cgroup}
    cd "$name"
    hostname "$name"
    # A new sysfs shows this node's interfaces.
    mount --rbind /sys/fs/cgroup cgroup
    mount -t sysfs sysfs /sys
    mount --move cgroup /sys/fs/cgroup
    mount -t bpf bpf /sys/fs/bpf
    mount -t tmpfs tmpfs /run
    mount --bind log /var/log
    mount -t tmpfs tmpfs /var/lib
    openssl rand -hex 16 >machine-id
    mount --bind machine-id /etc/machine-id
    # The kubelet insists on these settings of the whole machine, so it gets files of its own.
    for setting in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1} kernel/keys/root_max{keys=1000000,bytes=25000000}; do
        echo "${setting#*=}" >"/run/${setting##*/}"
        mount --bind "/run/${setting##*/}" "/proc/sys/${setting%=*}"
    done
    mount --make-rshared /
    if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then
        mkdir -p "/sys/fs/cgroup/$group"
        sed 's/\</+/g' /sys/fs/cgroup/cgroup.controllers | tee /sys/fs/cgroup/{,"$CGROUP"/}cgroup.subtree_control
    else
        for hierarchy in /sys/fs/cgroup/*/; do mkdir -p "$hierarchy$group"; done
        for setting in cpuset.{cpus,mems}; do tee /sys/fs/cgroup/cpuset/{"$CGROUP","$group"}/$setting </sys/fs/cgroup/cpuset/$setting; done
    fi
    cat >cni/pods.conflist <<END
{"name": "pods", "cniVersion": "0.4.0", "plugins": [
  {"type": "bridge", "isDefaultGateway": true, "ipam": {"type": "host-local", "subnet": "10.244.$1.0/24"}}]}
END
    # Neither program may lower its OOM score or raise its limits, since root may lack CAP_SYS_RESOURCE.
    cat >containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
cni = { conf_dir = "$PWD/cni", bin_dir = "/usr/lib/cni" }
disable_apparmor = true
restrict_oom_score_adj = true
sandbox_image = "pause:test"
END
    cat >kubelet.yaml <<END
kind: KubeletConfiguration
apiVersion: kubelet.config.k8s.io/v1beta1
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
cgroupRoot: /$group
clusterDNS: [192.0.2.1]
clusterDomain: cluster.local
evictionHard: { memory.available: 100Mi }
failSwapOn: false
imageGCHighThresholdPercent: 100
maxOpenFiles: $(ulimit -Hn)
oomScoreAdj: 0
protectKernelDefaults: true
resolvConf: ""
END
    containerd --config containerd.toml >containerd.log 2>&1 &
    wait_for ctr version
    kubelet --config kubelet.yaml --kubeconfig "$HOME/.kube/config" --node-ip "192.0.2.1$1" >kubelet.log 2>&1 &
    wait
}

export -f node wait_for
for number in 1 2 3; do
    ip route add 10.244.$number.0/24 via 192.0.2.1$number
    nsenter --net=/run/netns/edge-$number unshare --mount --uts --pid --fork --mount-proc bash -euc "node $number" &
    echo $! >edge-$number.pid
done
wait_for kubectl wait --for=condition=Ready node/edge-{1,2,3}
# It needs the name of a node, and must leave the size of the machine's table of connections alone.
kube-proxy --kubeconfig="$configuration" --hostname-override=edge-1 --conntrack-max-per-core=0 --oom-score-adj=0 >proxy.log 2>&1 &
