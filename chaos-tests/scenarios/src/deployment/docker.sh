# Starts a Docker daemon in a sandbox. Its images stay beside the sandbox for the next run; its containers,
# volumes and networks do not.

data=$(realpath ../data)
# Docker forbids forwarding if it has to enable it.
echo 1 >/proc/sys/net/ipv4/ip_forward
rm -rf "$data"/{containers,volumes,network,containerd}
# The daemon writes a key and containerd's plug-ins to these directories.
for directory in /etc/docker /opt; do
    [[ ! -d $directory ]] || private_copy $directory
done
echo '{}' >docker.json
# As under systemd, Docker's own processes together weigh as much as one container. Outside this group each of them
# would weigh at least as much as all containers (sched(7)), and on a slow machine the commands that wait for the
# fleet would starve it. A process joins the group by writing 0 to ~/join-tools.
hierarchy=/sys/fs/cgroup
[[ ! -d $hierarchy/cpu ]] || hierarchy+=/cpu
mkdir -p "$hierarchy/$CGROUP/tools"
ln -s "$hierarchy/$CGROUP/tools/cgroup.procs" ~/join-tools
(
    echo 0 >~/join-tools
    exec dockerd --config-file docker.json --data-root "$data" --exec-opt native.cgroupdriver=cgroupfs \
        --cgroup-parent "/$CGROUP"
) >dockerd.log 2>&1 &
wait_for docker version
# Each build leaves the image that it has replaced.
docker image prune --force
