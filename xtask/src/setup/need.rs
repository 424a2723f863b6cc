//! Requirements of chores, and the Debian packages that meet them.

use super::conda;

/// A requirement of a chore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// A kernel that Weir supports, and the privileges to load programs and create network namespaces.
    Kernel,
    /// The compiler and the linker for kernel programs.
    BpfCompiler,
    /// The tools that build a Debian package.
    Packager,
    /// Debian 12 itself, whose archive has the kernel to test or the base of images.
    Debian,
    /// The tools for hosts in network namespaces.
    Namespaces,
    /// ZooKeeper and Java.
    ZooKeeper,
    /// The tools that inject faults into a fleet.
    Faults,
    /// The tools that delay and cut the links between regions.
    Distance,
    /// The packet limiters that the benchmark compares Weir with.
    Netfilter,
    /// The program of `xdp-filter`, which the benchmark compares bans with.
    XdpFilter,
    /// A DNS server and its client, for the benchmark of floods.
    Dns,
    /// The programs that documents show.
    Documents,
    /// The clients, terminals and browsers of the tests.
    Tests,
    /// Docker, and the tool that builds images.
    Containers,
    /// Compose 1.29, and Compose 2 if `micromamba` can install it.
    Compose,
    /// Helm.
    Helm,
    /// The programs of a Kubernetes cluster.
    Kubernetes,
    /// The tools that make and boot machines with systemd.
    Machines,
    /// QEMU with Linux 6.1, and the tools of the emulated machines.
    Emulator,
    /// The C compiler and library for arm64.
    Arm64,
    /// Envoy, among the unpacked tools.
    Envoy,
    /// nginx, Caddy and Traefik, among the unpacked tools.
    Proxies,
    /// fail2ban, and CrowdSec with its bouncers, among the unpacked tools.
    BanSources,
    /// The servers and clients that run behind a gate.
    Applications,
    /// Go with Redigo, and a program with redis-rs among the tools.
    CompiledClients,
    /// `redis-cli`, with the rest of Redis 8 if `micromamba` can install it.
    RedisClient,
    /// HAProxy and `h2load`, for the benchmarks of the gateway.
    RivalProxies,
    /// `throttlecrab-server`, for the benchmarks of the rate limit service and of decisions.
    RivalLimiter,
    /// Redis 8 and rate-limiter-flexible, for the benchmark of decisions.
    RivalRedis,
    /// Debian's Redis among the unpacked tools, for the benchmarks of regions and of decisions.
    DebianRedis,
    /// Chromium, for the console.
    Browser,
    /// Valgrind, for figures that are too small for a clock.
    Valgrind,
}

/// A Debian package.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Package {
    pub name: &'static str,
    /// A program or an absolute path that shows the package's content on other systems than Debian 12.
    /// `ARCH` stands for the machine's architecture.
    pub content: &'static str,
    pub purpose: &'static str,
}

impl Need {
    /// The needs of `cargo xtask test`, apart from the kernel and [`Self::COMPOSE_TEST`].
    pub(crate) const CHECKS: &[Self] = &[
        Self::BpfCompiler,
        Self::Packager,
        Self::Namespaces,
        Self::ZooKeeper,
        Self::Faults,
        Self::Distance,
        Self::Netfilter,
        Self::Documents,
        Self::Tests,
        Self::Envoy,
        Self::Proxies,
        Self::RedisClient,
    ];

    /// The further needs of the test of `deploy/compose`.
    pub(crate) const COMPOSE_TEST: &[Self] = &[
        Self::Debian,
        Self::Containers,
        Self::Compose,
        Self::Documents,
    ];

    /// Returns the packages that meet this need.
    pub(super) fn packages(self) -> impl Iterator<Item = Package> {
        let package = |&(name, content, purpose)| Package {
            name,
            content,
            purpose,
        };
        self.table().iter().map(package)
    }

    #[rustfmt::skip]
    fn table(self) -> &'static [(&'static str, &'static str, &'static str)] {
        const PIP: (&str, &str, &str) = ("python3-pip", "pip3", "downloads programs from PyPI");
        const ETHTOOL: (&str, &str, &str) = ("ethtool", "ethtool", "configures test interfaces");
        const NFTABLES: (&str, &str, &str) = ("nftables", "nft", "drops and limits packets");
        const DEBOOTSTRAP: (&str, &str, &str) = ("debootstrap", "debootstrap", "installs Debian in a directory");
        const BPF_CORE: (&str, &str, &str) =
            ("libstd-rust-web-dev-bpf", BPF_CORE_LIBRARY, "core library for kernel programs");
        const BPFTOOL: (&str, &str, &str) = ("bpftool", "bpftool", "lists and loads programs of the kernel in tests");
        const XDP_FILTER: (&str, &str, &str) =
            ("libxdp1", "/usr/lib/ARCH-linux-gnu/bpf/xdpfilt_alw_ip.o", "xdp-filter, a rival and a neighbour");
        const FAKETIME: (&str, &str, &str) = ("libfaketime", "/usr/lib/ARCH-linux-gnu/faketime", "sets wall clocks");
        const CHROMIUM: (&str, &str, &str) = ("chromium", "chromium", "a browser for tests");
        const LUA: (&str, &str, &str) = ("liblua5.3-0", "/usr/lib/ARCH-linux-gnu/liblua5.3.so.0", "a library of HAProxy");
        const OPENTRACING: (&str, &str, &str) =
            ("libopentracing-c-wrapper0", "/usr/lib/ARCH-linux-gnu/libopentracing-c-wrapper.so.0", "a library of HAProxy");
        match self {
            Self::Kernel | Self::Debian | Self::Helm | Self::RivalRedis => &[],
            Self::RedisClient if conda::is_available() => &[],
            Self::RedisClient => &[("redis-tools", "redis-cli", "a client of the gate")],
            Self::BpfCompiler => &[
                ("rustc-web", "/usr/bin/rustc", "compiles kernel programs"),
                BPF_CORE,
                ("llvm-22-dev", "llvm-config-22", "builds the linker for kernel programs"),
                ("libpolly-22-dev", "/usr/lib/llvm-22/include/polly", "builds that linker"),
                ("build-essential", "c++", "builds that linker"),
                ("zlib1g-dev", "/usr/include/zlib.h", "builds that linker"),
            ],
            Self::Packager => &[("dpkg-dev", "dpkg-shlibdeps", "builds the Debian package")],
            Self::ZooKeeper => &[
                ("zookeeper", "/usr/share/zookeeper/bin/zkServer.sh", "elects the leader"),
                ("default-jre-headless", "java", "runs ZooKeeper"),
            ],
            Self::Namespaces => &[
                ("iproute2", "ip", "creates network namespaces"),
                ("util-linux", "nsenter", "enters network namespaces"),
            ],
            Self::Faults => &[
                ETHTOOL,
                NFTABLES,
                FAKETIME,
            ],
            Self::Distance => &[
                ("vde-switch", "vde_switch", "connects regions"),
                ("vde-wirefilter", "wirefilter", "delays the packets between them"),
                NFTABLES,
            ],
            Self::Netfilter => &[
                ETHTOOL,
                NFTABLES,
                ("iptables", "iptables-legacy", "a limiter in the benchmark"),
            ],
            Self::XdpFilter => &[XDP_FILTER],
            Self::Emulator => &[XDP_FILTER, BPFTOOL, ("xz-utils", "xz", "unpacks modules of kernels")],
            Self::Dns => &[
                ("nsd", "nsd", "a DNS server in the benchmark"),
                ("dnsperf", "dnsperf", "its clients"),
            ],
            Self::Documents => &[
                ("iputils-ping", "ping", "a client in the tutorial"),
                ("curl", "curl", "a client in the manual"),
                ("openssl", "openssl", "makes a certificate in the manual"),
                ("systemd", "systemd-analyze", "checks units, and passes sockets to a gate"),
            ],
            Self::Tests => &[
                BPF_CORE,
                ("tmux", "tmux", "a terminal for tests of `weir top`"),
                ("strace", "strace", "stalls the disk of a gate"),
                BPFTOOL,
                CHROMIUM,
                ("default-jdk-headless", "javac", "compiles a test of locks"),
                ("libcurator-discovery-java", "/usr/share/java/curator-x-discovery.jar", "registrations of Java services"),
                ("libcurator-recipes-java", "/usr/share/java/curator-recipes.jar", "locks of Java services"),
                ("python3-kazoo", "/usr/lib/python3/dist-packages/kazoo", "locks of Python services"),
                ("python3-jsonschema", "/usr/lib/python3/dist-packages/jsonschema", "validates examples under the schemas"),
                ("python3-grpcio", "/usr/lib/python3/dist-packages/grpc", "locks through the daemon's socket"),
                ("python3-protobuf", "/usr/lib/python3/dist-packages/google/protobuf", "the messages of that socket"),
                ("protobuf-compiler", "protoc", "compiles those messages for Python"),
            ],
            Self::Containers => &[
                ("docker.io", "dockerd", "runs containers"),
                DEBOOTSTRAP,
            ],
            Self::Compose => &[("docker-compose", "docker-compose", "runs several containers")],
            Self::Kubernetes => &[
                ("containernetworking-plugins", "/usr/lib/cni/bridge", "connects pods"),
            ],
            Self::Machines => &[
                DEBOOTSTRAP,
                ("systemd-container", "systemd-nspawn", "boots machines with systemd"),
            ],
            Self::Arm64 => &[
                ("gcc-aarch64-linux-gnu", "aarch64-linux-gnu-gcc", "compiles and links for arm64"),
                ("libc6-dev-arm64-cross", "/usr/aarch64-linux-gnu/include", "C library for arm64"),
            ],
            Self::Envoy => &[PIP],
            Self::Proxies => &[PIP, ("apt", "apt-get", "downloads nginx")],
            Self::BanSources => &[
                ("python3", "/usr/bin/python3", "runs fail2ban"),
                ("libsqlite3-0", "/usr/lib/ARCH-linux-gnu/libsqlite3.so.0", "a library of CrowdSec"),
                ("bsdutils", "logger", "logs for CrowdSec's bouncer"),
                NFTABLES,
            ],
            Self::Applications => &[
                PIP,
                CHROMIUM,
                LUA,
                OPENTRACING,
                ("git", "git", "a client of the gate"),
                ("php-cli", "php", "runs an application behind a login proxy"),
                ("php-redis", "/usr/share/doc/php-redis", "a client of the gate"),
                ("ruby", "ruby", "runs an example of the manual"),
                ("ruby-redis", "/usr/share/doc/ruby-redis", "a client of the gate"),
                FAKETIME,
            ],
            Self::CompiledClients => &[
                ("golang-go", "go", "compiles an example of the manual"),
                ("golang-github-gomodule-redigo-dev", "/usr/share/gocode/src/github.com/gomodule/redigo", "a client of the gate"),
            ],
            Self::Browser => &[CHROMIUM],
            Self::Valgrind => &[("valgrind", "callgrind_control", "counts instructions")],
            Self::RivalProxies => &[
                ("openssl", "openssl", "makes the certificate of the proxies"),
                ("nghttp2-client", "h2load", "the load of a benchmark"),
                LUA,
                OPENTRACING,
            ],
            Self::DebianRedis => &[
                ("libatomic1", "/usr/lib/ARCH-linux-gnu/libatomic.so.1", "a library of Redis"),
                ("libjemalloc2", "/usr/lib/ARCH-linux-gnu/libjemalloc.so.2", "a library of Redis"),
                ("liblzf1", "/usr/lib/ARCH-linux-gnu/liblzf.so.1", "a library of Redis"),
            ],
            Self::RivalLimiter => &[("protobuf-compiler", "protoc", "builds a rival in a benchmark")],
        }
    }
}

/// Directory of the precompiled core library for kernel programs.
pub(super) const BPF_CORE_LIBRARY: &str = "/usr/lib/rustlib/bpfel-unknown-none";

/// Returns the packages that meet all needs, each once.
pub(super) fn packages(needs: impl IntoIterator<Item = Need>) -> Vec<Package> {
    let mut packages = Vec::new();
    for package in needs.into_iter().flat_map(Need::packages) {
        if !packages.contains(&package) {
            packages.push(package);
        }
    }
    packages
}

/// Formats packages with their purposes, one on each line.
pub(super) fn described(packages: &[Package]) -> String {
    packages
        .iter()
        .map(|Package { name, purpose, .. }| format!("    {name:<26} {purpose}\n"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_packages_are_listed_once() {
        let packages = packages([Need::Faults, Need::Netfilter]);
        let names: Vec<&str> = packages.iter().map(|package| package.name).collect();
        assert_eq!(names, ["ethtool", "nftables", "libfaketime", "iptables"]);
    }
}
