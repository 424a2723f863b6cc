# Boots three machines in a sandbox, from the Debian beside it. Their changes stay in memory.

three_hosts
mkdir package authority
for name in edge-{1,2,3}; do
    mkdir -p /run/$name/{upper,scratch,tree,bpf}
    mount -t overlay overlay -o lowerdir=../debian,upperdir=/run/$name/upper,workdir=/run/$name/scratch /run/$name/tree
    mount -t bpf bpf /run/$name/bpf
    tr -d - </proc/sys/kernel/random/uuid >/run/$name/tree/etc/machine-id
    echo $name >/run/$name/tree/etc/hostname
    echo "127.0.0.1 localhost $name" >/run/$name/tree/etc/hosts
    (
        for hierarchy in /sys/fs/cgroup/{,systemd/,unified/}; do
            [[ -e ${hierarchy}cgroup.procs ]] || continue
            mkdir -p "$hierarchy$CGROUP/$name"
            echo $BASHPID >"$hierarchy$CGROUP/$name/cgroup.procs"
        done
        exec systemd-nspawn --boot --machine $name --directory /run/$name/tree --network-namespace-path /run/netns/$name \
            --keep-unit --register no --console passive --link-journal no --resolv-conf off \
            --capability CAP_BPF,CAP_NET_ADMIN,CAP_PERFMON --system-call-filter bpf \
            --bind /run/$name/bpf:/sys/fs/bpf --bind "$PWD/authority:/srv/weir-ca" --bind-ro "$PWD/package:/srv/target/debian"
    ) >$name.log 2>&1 &
    wait_for pgrep --parent $! --exact systemd
    pgrep --parent $! --exact systemd >$name.pid
done
