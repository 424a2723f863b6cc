//! The servers whose speed and memory are compared.

use std::{fmt, fs, slice, time::Duration};

use anyhow::Result;
use clap::ValueEnum;
use serde::{Serialize, Serializer};
use tempfile::TempDir;
use weir_bench_servers::{Cpus, Programs, Server, Setup, cpu_time, peak_memory};
use weir_testkit::{Fleet, Gate, GateLauncher};

use super::{
    call::{self, Call, Dialect},
    redis,
};

/// The limit of each key on every server. No measurement reaches it.
pub(super) const LIMIT: u32 = 100_000;
/// The CPU of all measured processes.
const SERVER_CPU: usize = 1;

/// A server with one way to ask it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum Contender {
    /// One gate, WEIR.TAKE, an elastic quota
    Weir,
    /// One gate with a node, WEIR.TAKE, a strict quota
    WeirStrict,
    /// One gate, CL.THROTTLE
    WeirClThrottle,
    /// Three gates of a fleet, an elastic quota
    WeirFleet,
    /// Three gates of a fleet, a strict quota
    WeirFleetStrict,
    /// Redis, a bare INCR
    RedisIncr,
    /// Redis, INCREX
    RedisIncrex,
    /// Redis, the script of rate-limiter-flexible
    RedisScript,
    /// Debian's Redis 7.0, a bare INCR
    Redis7Incr,
    /// Debian's Redis 7.0, the script of rate-limiter-flexible
    Redis7Script,
    /// throttlecrab-server, THROTTLE
    ThrottlecrabServer,
}

impl Contender {
    pub(super) fn is_gate_alone(self) -> bool {
        matches!(self, Self::Weir | Self::WeirClThrottle)
    }
}

impl fmt::Display for Contender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl Serialize for Contender {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The processes of a contender.
pub(super) enum Servers {
    Gate { gate: Box<Gate>, _files: TempDir },
    Host(Box<Fleet<1>>),
    Fleet(Box<Fleet>),
    Rival(Server),
}

impl Servers {
    /// Starts a contender, and returns it with its command. This thread must not be pinned.
    pub(super) async fn start(contender: Contender, programs: &Programs) -> Result<(Self, Call)> {
        let cpus = Cpus::new()?;
        // This runs just before a gate starts, so nodes and ZooKeeper may use any CPU.
        let configure = |gate: &mut GateLauncher| {
            cpus.pin(SERVER_CPU).expect("an allowed CPU");
            gate.set_program(&programs.gate);
        };
        let requests = |promise| call::requests(LIMIT, promise);
        let alone = || Self::gate(&requests("elastic"), configure);
        let host = || Self::Host(Fleet::of_size(&requests("strict"), configure).into());
        let fleet = |promise| Self::Fleet(Fleet::start(&requests(promise), configure).into());
        let rival = || cpus.pin(SERVER_CPU).and_then(|()| Setup::new(programs));
        let redis = async || match contender {
            Contender::Redis7Incr | Contender::Redis7Script => {
                redis::start_of_debian(rival()?, programs).await
            }
            _ => redis::start(rival()?, "").await,
        };
        let (servers, dialect) = match contender {
            Contender::Weir => (alone()?, Dialect::Take),
            Contender::WeirStrict => (host(), Dialect::Take),
            Contender::WeirClThrottle => (alone()?, Dialect::ClThrottle),
            Contender::WeirFleet => (fleet("elastic"), Dialect::Take),
            Contender::WeirFleetStrict => (fleet("strict"), Dialect::Take),
            Contender::RedisIncr | Contender::Redis7Incr => {
                (Self::Rival(redis().await?), Dialect::Incr)
            }
            Contender::RedisIncrex => (Self::Rival(redis().await?), Dialect::Increx),
            Contender::RedisScript | Contender::Redis7Script => {
                let server = redis().await?;
                let hash = redis::load_script(programs, &server).await?;
                (Self::Rival(server), Dialect::Script(hash))
            }
            Contender::ThrottlecrabServer => {
                (Self::throttlecrab(rival()?).await?, Dialect::Throttlecrab)
            }
        };
        Ok((servers, Call::new(dialect, LIMIT)))
    }

    fn gate(requests: &str, configure: impl Fn(&mut GateLauncher)) -> Result<Self> {
        let files = TempDir::new()?;
        let file = files.path().join("edge.toml");
        fs::write(&file, requests)?;
        let mut gate = Gate::start(|gate| {
            gate.set_path("requests", &file);
            configure(gate);
        });
        gate.wait_until_ready();
        Ok(Self::Gate {
            gate: gate.into(),
            _files: files,
        })
    }

    async fn throttlecrab(setup: Setup<'_>) -> Result<Self> {
        let arguments = format!(
            "--redis --redis-host 127.0.0.1 --redis-port {} --log-level warn",
            setup.port
        );
        let command = setup.tool("bin/throttlecrab-server", &arguments);
        Ok(Self::Rival(setup.start(command).await?))
    }

    pub(super) fn gates(&self) -> &[Gate] {
        match self {
            Self::Gate { gate, .. } => slice::from_ref(gate),
            Self::Host(host) => &host.gates,
            Self::Fleet(fleet) => &fleet.gates,
            Self::Rival(_) => &[],
        }
    }

    pub(super) fn ports(&self) -> Vec<u16> {
        match self {
            Self::Rival(server) => vec![server.port],
            _ => self.gates().iter().map(|gate| gate.redis.port()).collect(),
        }
    }

    /// Returns the CPU time of all servers together.
    pub(super) fn cpu_time(&self) -> Result<Duration> {
        self.ids().into_iter().map(cpu_time).sum()
    }

    /// Returns the highest peak of resident memory of any server, in bytes.
    pub(super) fn peak_memory(&self) -> Result<u64> {
        self.ids()
            .into_iter()
            .try_fold(0, |most, id| Ok(peak_memory(id)?.max(most)))
    }

    fn ids(&self) -> Vec<u32> {
        match self {
            Self::Rival(server) => vec![server.process.id()],
            _ => self.gates().iter().map(|gate| gate.process.id()).collect(),
        }
    }
}
