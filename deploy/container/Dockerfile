# The images of deploy/compose: `--target node` (the default), `--target zookeeper` and
# `--target prometheus`.
#
#   docker build -t weir:0.1.0 -f deploy/container/Dockerfile .
#   docker build -t weir-zookeeper:3.8 -f deploy/container/Dockerfile --target zookeeper .
#
#   docker build -t weir-prometheus:2.42 -f deploy/container/Dockerfile --target prometheus .
#
# The image of the rate limit service:
#
#   docker build -t weir-ratelimit:0.1.0 -f deploy/container/Dockerfile --target ratelimit .
#
# Where no registry can be reached, deploy/container/from-debian.sh makes the same images.
# The packages, the accounts and the entry points are the script's, too: change both.

# Stand-ins may be named where a registry has these under another name.
ARG DEBIAN=debian:bookworm-slim
ARG RUST=rust:1.95.0-bookworm

FROM ${DEBIAN} AS zookeeper
# Not the package `zookeeper`: it brings a desktop's Java along, and only scripts besides.
RUN apt-get update \
 && apt-get install -y --no-install-recommends default-jre-headless libzookeeper-java \
 && rm -rf /var/lib/apt/lists/*
ENTRYPOINT ["java", "-XX:+UseSerialGC", "-Dzookeeper.jmx.log4j.disable=true", "-cp", "/usr/share/java/zookeeper.jar", "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
CMD ["/etc/zookeeper/zoo.cfg"]

FROM ${DEBIAN} AS prometheus
RUN apt-get update \
 && apt-get install -y --no-install-recommends prometheus \
 && rm -rf /var/lib/apt/lists/*
USER prometheus
ENTRYPOINT ["/usr/bin/prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/var/lib/prometheus/metrics2", "--storage.tsdb.retention.time=1d", "--web.listen-address=0.0.0.0:9090"]

FROM ${RUST} AS ratelimit-builder
WORKDIR /weir
COPY . .
RUN cargo build --release --locked -p weir-gate --bin ratelimit

FROM ${DEBIAN} AS ratelimit
# The authorities are for an xDS server with a public certificate. /bin is a link to /usr/bin.
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates \
 && rm -rf /var/lib/apt/lists/* \
 && ln -s ratelimit /usr/bin/ratelimit_config_check
COPY --from=ratelimit-builder /weir/target/release/ratelimit /usr/bin/
# The user of the reference server's image, so that the same files are readable.
USER 65532:65532
ENTRYPOINT ["/bin/ratelimit"]

FROM ${RUST} AS builder
# The kernel program has a compiler of its own (rustc-web, in /usr/bin) and a linker made for it;
# everything else is built by the toolchain that rust-toolchain.toml pins.
RUN apt-get update \
 && apt-get install -y --no-install-recommends \
      rustc-web libstd-rust-web-dev-bpf llvm-22-dev libpolly-22-dev \
 && rm -rf /var/lib/apt/lists/*
RUN LLVM_PREFIX=/usr/lib/llvm-22 cargo install bpf-linker --version 0.13.0 \
      --no-default-features --features llvm-22
WORKDIR /weir
COPY . .
# The commit for `weir nodes`: --build-arg WEIR_COMMIT=$(git rev-parse HEAD).
ARG WEIR_COMMIT
RUN cargo build --release --locked -p weir-node -p weir-gate -p weir

FROM ${DEBIAN} AS node
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates iproute2 \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --system --user-group --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin weir \
 && useradd --system --user-group --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin weir-gate \
 && install -d -m 0700 -o weir-gate -g weir-gate /var/lib/weir-gate
COPY --from=builder /weir/target/release/weir-node /weir/target/release/weir-gate /weir/target/release/weir /usr/bin/
ENTRYPOINT ["/usr/bin/weir-node"]
