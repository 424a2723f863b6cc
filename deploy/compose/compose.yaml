# A fleet of three hosts, its ZooKeeper of three servers, a backend and Prometheus, as containers on
# a network without a way out.
# README.md beside this file says how to make the images and what to try.
#
# A host is three containers. hostN stays: it holds the network namespace, so eth0 and the XDP program
# on it, and the bpffs with the pins. nodeN is the daemon in it, which may end and start again while
# the kernel goes on enforcing. In one container both would end together, and the next would let
# every packet pass until its daemon has attached. gateN is its API gateway; it shares the
# directory of sockets with the daemon.
#
# Accepted by Docker Compose 2 and by docker-compose 1.29.

x-logging: &logging
  driver: json-file
  options: { max-size: "1m", max-file: "2" }

x-zookeeper: &zookeeper
  image: weir-zookeeper:3.8
  build:
    context: ../..
    dockerfile: deploy/container/Dockerfile
    target: zookeeper
  restart: always
  environment:
    JAVA_TOOL_OPTIONS: "-Xmx64m"
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  healthcheck:
    test: ["CMD", "bash", "-ec", "exec 3<>/dev/tcp/127.0.0.1/2181; printf srvr >&3; grep -q ^Mode: <&3"]
    interval: 2s
    timeout: 1s
    retries: 15
  logging: *logging

x-host: &host
  image: weir:0.1.0
  entrypoint: ["sleep", "infinity"]
  init: true
  restart: always
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  read_only: true
  logging: *logging

x-node: &node
  image: weir:0.1.0
  build:
    context: ../..
    dockerfile: deploy/container/Dockerfile
  # Nothing waits for ZooKeeper to be up, since a node starts without it.
  restart: always
  # Its groups are those of the sockets, which need no CHOWN then.
  user: "root:weir"
  group_add: [weir-gate]
  # NET_ADMIN attaches XDP to eth0. SYS_ADMIN stands for BPF and PERFMON, which Docker 20.10 does
  # not know; its seccomp filter allows bpf(2) to whoever has it.
  cap_drop: [ALL]
  cap_add: [NET_ADMIN, SYS_ADMIN]
  # Docker's own profiles of AppArmor and SELinux forbid pins below /sys/fs/bpf.
  security_opt: [no-new-privileges, "apparmor=unconfined", "label=disable"]
  read_only: true
  healthcheck:
    test: ["CMD", "bash", "-ec", "exec 3<>/dev/tcp/127.0.0.1/9600; printf 'GET /healthz HTTP/1.0\\r\\n\\r\\n' >&3; read -r _ code _ <&3; [[ $$code == 200 ]]"]
    interval: 2s
    timeout: 1s
    retries: 3
    start_period: 5s
  logging: *logging

x-gate: &gate
  image: weir:0.1.0
  entrypoint: ["weir-gate"]
  restart: always
  user: weir-gate
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  read_only: true
  stop_grace_period: 45s
  logging: *logging

x-sockets: &sockets
  driver_opts: { type: tmpfs, device: tmpfs, o: "mode=0755,size=1m" }

# The kernel's file system of pins, mounted while any container uses it.
x-bpffs: &bpffs
  driver_opts: { type: bpf, device: bpf, o: "mode=0700" }

services:
  zookeeper1:
    <<: *zookeeper
    volumes:
      - ./config/zoo.cfg:/etc/zookeeper/zoo.cfg:ro
      - ./config/myid/1:/var/lib/zookeeper/myid:ro
      - zookeeper1:/var/lib/zookeeper
    networks:
      fleet: { ipv4_address: 198.19.53.11 }

  zookeeper2:
    <<: *zookeeper
    volumes:
      - ./config/zoo.cfg:/etc/zookeeper/zoo.cfg:ro
      - ./config/myid/2:/var/lib/zookeeper/myid:ro
      - zookeeper2:/var/lib/zookeeper
    networks:
      fleet: { ipv4_address: 198.19.53.12 }

  zookeeper3:
    <<: *zookeeper
    volumes:
      - ./config/zoo.cfg:/etc/zookeeper/zoo.cfg:ro
      - ./config/myid/3:/var/lib/zookeeper/myid:ro
      - zookeeper3:/var/lib/zookeeper
    networks:
      fleet: { ipv4_address: 198.19.53.13 }

  host1:
    <<: *host
    hostname: node1
    volumes: ["bpf1:/sys/fs/bpf"]
    networks:
      fleet: { ipv4_address: 198.19.53.21, aliases: [node1] }

  node1:
    <<: *node
    network_mode: service:host1
    environment: { WEIR_NODE_NAME: node1, WEIR_GRPC_LISTEN: "198.19.53.21:7946" }
    volumes:
      - ./config/node.toml:/etc/weir/node.toml:ro
      - ./config/limits.toml:/etc/weir/limits.toml:ro
      - ./config/edge.toml:/etc/weir/edge.toml:ro
      - ./config/machine-id/node1:/etc/machine-id:ro
      - bpf1:/sys/fs/bpf
      - state1:/var/lib/weir
      - sockets1:/run/weir

  gate1:
    <<: *gate
    network_mode: service:host1
    volumes:
      - ./config/gate.toml:/etc/weir/gate.toml:ro
      - sockets1:/run/weir
      - counters1:/var/lib/weir-gate

  host2:
    <<: *host
    hostname: node2
    volumes: ["bpf2:/sys/fs/bpf"]
    networks:
      fleet: { ipv4_address: 198.19.53.22, aliases: [node2] }

  node2:
    <<: *node
    network_mode: service:host2
    environment: { WEIR_NODE_NAME: node2, WEIR_GRPC_LISTEN: "198.19.53.22:7946" }
    volumes:
      - ./config/node.toml:/etc/weir/node.toml:ro
      - ./config/limits.toml:/etc/weir/limits.toml:ro
      - ./config/edge.toml:/etc/weir/edge.toml:ro
      - ./config/machine-id/node2:/etc/machine-id:ro
      - bpf2:/sys/fs/bpf
      - state2:/var/lib/weir
      - sockets2:/run/weir

  gate2:
    <<: *gate
    network_mode: service:host2
    volumes:
      - ./config/gate.toml:/etc/weir/gate.toml:ro
      - sockets2:/run/weir
      - counters2:/var/lib/weir-gate

  host3:
    <<: *host
    hostname: node3
    volumes: ["bpf3:/sys/fs/bpf"]
    networks:
      fleet: { ipv4_address: 198.19.53.23, aliases: [node3] }

  node3:
    <<: *node
    network_mode: service:host3
    environment: { WEIR_NODE_NAME: node3, WEIR_GRPC_LISTEN: "198.19.53.23:7946" }
    volumes:
      - ./config/node.toml:/etc/weir/node.toml:ro
      - ./config/limits.toml:/etc/weir/limits.toml:ro
      - ./config/edge.toml:/etc/weir/edge.toml:ro
      - ./config/machine-id/node3:/etc/machine-id:ro
      - bpf3:/sys/fs/bpf
      - state3:/var/lib/weir
      - sockets3:/run/weir

  gate3:
    <<: *gate
    network_mode: service:host3
    volumes:
      - ./config/gate.toml:/etc/weir/gate.toml:ro
      - sockets3:/run/weir
      - counters3:/var/lib/weir-gate

  # The service behind the gates: Prometheus' image has a web server, so no other image is needed.
  backend:
    image: weir-prometheus:2.42
    entrypoint: ["prometheus", "--config.file=/dev/null", "--storage.tsdb.path=/tmp/empty"]
    restart: always
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    networks:
      fleet: { ipv4_address: 198.19.53.40 }
    logging: *logging

  # Asks every host for its metrics once a second; `docker-compose exec prometheus promtool query …`
  prometheus:
    image: weir-prometheus:2.42
    build:
      context: ../..
      dockerfile: deploy/container/Dockerfile
      target: prometheus
    restart: always
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    volumes:
      - ../prometheus:/etc/prometheus:ro
      - prometheus:/var/lib/prometheus/metrics2
    networks:
      fleet: { ipv4_address: 198.19.53.30 }
    logging: *logging

  # The dashboard, on http://127.0.0.1:3000: `docker-compose --profile grafana up -d`. The only image
  # that is not made here, and the only container with a way out.
  grafana:
    image: grafana/grafana:10.4.2
    profiles: [grafana]
    restart: always
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    volumes:
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/dashboards:/var/lib/grafana/dashboards:ro
    ports: ["127.0.0.1:3000:3000"]
    networks:
      fleet: { ipv4_address: 198.19.53.31 }
      outside: {}
    logging: *logging

  # A client, started by hand: `docker-compose run --rm traffic --seconds 10 node1=4000 node2=2000`
  traffic:
    image: weir:0.1.0
    profiles: [traffic]
    entrypoint: ["bash", "/traffic.sh"]
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    read_only: true
    volumes:
      - ./traffic.sh:/traffic.sh:ro
    networks:
      fleet: { ipv4_address: 198.19.53.100 }
    logging: *logging

  # Another one: `docker-compose run --rm requests node1 node2 node3`
  requests:
    image: weir:0.1.0
    profiles: [traffic]
    entrypoint: ["bash", "/requests.sh"]
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    read_only: true
    volumes:
      - ./requests.sh:/requests.sh:ro
    networks:
      fleet: { ipv4_address: 198.19.53.101 }
    logging: *logging

networks:
  outside: {}
  fleet:
    internal: true
    ipam:
      config:
        - subnet: 198.19.53.0/24

volumes:
  zookeeper1:
  zookeeper2:
  zookeeper3:
  prometheus:
  bpf1: *bpffs
  bpf2: *bpffs
  bpf3: *bpffs
  sockets1: *sockets
  sockets2: *sockets
  sockets3: *sockets
  counters1:
  counters2:
  counters3:
  state1:
  state2:
  state3:
