//! The command line of `weir-applications`.

use clap::{Args, Subcommand, ValueEnum};

/// The commands of `applications`.
#[derive(Debug, Subcommand)]
pub enum Applications {
    /// Run each program with and without a gate, and try spellings of guarded paths
    ///
    /// The logs stay in `target/applications`.
    ///
    /// Example: cargo xtask applications test --short grpc paths
    Test(Test),
}

/// The options of `applications test`.
#[derive(Debug, Args)]
pub struct Test {
    /// Only these trials
    trials: Vec<Trial>,
    /// Leave out quiet streams, slow uploads, throttlecrab, Go and redis-rs, and try fewer paths, reloads and kills
    #[arg(long)]
    pub short: bool,
    /// The seed of the random paths and calls
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}

/// A trial. The longest ones come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Trial {
    /// Spellings of guarded paths at Express, Django and nginx
    Paths,
    /// The manual's two web applications share a strict quota while gates are killed
    Quota,
    /// Customers of a language model behind three gates: a flood, minimums, a raised quota, and the month's usage
    Customers,
    /// A paid API's invoice equals its own books through a stall and reloads
    Invoice,
    /// With kills, that invoice is never too high, and is marked as incomplete
    InvoiceKills,
    /// The manual's login with a penalty and a reset
    Penalty,
    /// The manual's examples for PHP, Ruby and Go, and redis-rs, each on one connection
    Languages,
    /// The manual's page for sellers of an API
    Selling,
    /// redis-cli, redis-py, ioredis, node-redis and curl ask a gate, with and without a token
    Calls,
    /// The examples of the manual for applications
    Manual,
    /// Redis clients and curl ask a gate while it reloads
    Reloads,
    /// The SDKs of OpenAI, Anthropic, Gemini, Ollama and Bedrock, with a budget of tokens
    Models,
    /// The SDKs of OpenFeature for Python, Node.js and browsers evaluate flags during an experiment
    Openfeature,
    /// grpcio with all four kinds of call
    Grpc,
    /// Express with uploads, event streams and files
    Express,
    /// Django under gunicorn, with uploads, event streams and a form
    Django,
    /// uvicorn with uploads, event streams and a WebSocket
    Uvicorn,
    /// socket.io with two servers
    SocketIo,
    /// Chromium's requests from other origins
    Chromium,
    /// npm with a scoped package
    Npm,
    /// Discovery and rotation of the keys of oidc-provider
    Oidc,
    /// The manual's recipe for oauth2-proxy in front of a gate, with PHP behind it
    LoginProxy,
    /// The manual's recipes for HAProxy, with X-Forwarded-For and with the PROXY protocol
    LoadBalancer,
    /// HAProxy's health checks
    Haproxy,
    /// requests, urllib, httpx, fetch and curl see the status of a refused upload
    Uploads,
    /// git's push and clone
    Git,
    /// `CL.THROTTLE` beside the rule of redis-cell, and beside throttlecrab
    Throttle,
}

impl Test {
    /// Returns true if a trial runs `throttlecrab-server`.
    #[must_use]
    pub fn needs_throttlecrab(&self) -> bool {
        !self.short && self.selected().contains(&Trial::Throttle)
    }

    /// Returns true if a trial runs the Redis clients of Go and Rust.
    #[must_use]
    pub fn needs_compiled_clients(&self) -> bool {
        !self.short && self.selected().contains(&Trial::Languages)
    }

    /// Returns true if the command line names a trial.
    #[must_use]
    pub fn names(&self, trial: Trial) -> bool {
        self.trials.contains(&trial)
    }

    /// Returns the trials to run, each once.
    #[must_use]
    pub fn selected(&self) -> Vec<Trial> {
        let all = Trial::value_variants().iter().copied();
        all.filter(|trial| self.trials.is_empty() || self.trials.contains(trial))
            .collect()
    }
}

impl Trial {
    /// Returns its name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        let value = self.to_possible_value().expect("no trial is hidden");
        value.get_name().to_owned()
    }
}
