# Prepares the terminal of the Compose test.

echo 0 >~/join-tools
cd -P ~/checkout
images=(zookeeper=weir-zookeeper:3.9 prometheus=weir-prometheus:2.42 ratelimit=weir-ratelimit:0.8.0 node=weir:0.8.0)

# Runs the manual's `docker compose` with Compose 1.29, whose `exec` needs -T without a terminal.
docker() {
    case "$1 ${2-}" in
    "compose exec") docker-compose exec -T "${@:3}" ;;
    compose\ *) docker-compose "${@:2}" ;;
    *) command docker "$@" ;;
    esac
}

# Runs it with the program $1 from now on.
use_plug_in() {
    unset -f docker
    mkdir -p ~/.docker/cli-plugins && ln -s "$PWD/$1" ~/.docker/cli-plugins/docker-compose
}

# Removes the names of the images, so that Compose has to build them. The sandbox reaches no registry, so its
# Dockerfile only gives each stage the image that from-debian.sh has made of it.
hide_images() {
    local image
    for image in "${images[@]}"; do
        docker tag "${image#*=}" "weir-made:${image%=*}" && docker rmi "${image#*=}" >/dev/null || return
        echo "FROM weir-made:${image%=*} AS ${image%=*}"
    done >~/Dockerfile
    docker image prune --force && mount --bind ~/Dockerfile deploy/container/Dockerfile
}
