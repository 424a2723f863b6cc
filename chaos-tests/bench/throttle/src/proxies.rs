//! The proxies, each with its own means against overload.
//!
//! Weir and Envoy find their limits. The others have none that adapts, so they get numbers that fit the
//! service at its normal speed.

use std::{fmt, process::Command};

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;
use serde_json::json;
use weir_bench_servers::{Programs, Server, Setup, envoy, wait_until};

use crate::{
    clients::Customer,
    service::{CAPACITY, INSTANT},
};

/// The fixed bound of requests in flight: twice the workers.
const FITTING_SLOTS: u32 = 16;
/// The bound of [`Rule::Concurrent`].
pub(crate) const SLOTS: u32 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Proxy {
    #[value(skip)]
    Weir,
    Envoy,
    Nginx,
    Haproxy,
    Traefik,
    /// A gate without a throttle
    Unthrottled,
}

/// The protection that a proxy gives.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rule {
    Throttle,
    /// At most [`SLOTS`] requests in flight.
    Concurrent,
    /// 20 requests a second without a burst, which may wait for 200 ms.
    Wait,
}

impl fmt::Display for Proxy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Weir => "Weir",
            Self::Envoy => "Envoy",
            Self::Nginx => "nginx",
            Self::Haproxy => "HAProxy",
            Self::Traefik => "Traefik",
            Self::Unthrottled => "no throttle",
        })
    }
}

impl Proxy {
    /// Returns false if the proxy has nothing like the rule.
    pub(crate) fn has(self, rule: Rule) -> bool {
        match rule {
            Rule::Throttle => true,
            Rule::Concurrent => self != Self::Unthrottled,
            Rule::Wait => matches!(self, Self::Weir | Self::Nginx),
        }
    }

    /// Starts the proxy before a service. `host` has further keys for the gate file.
    pub(crate) async fn start(
        self,
        programs: &Programs,
        rule: Rule,
        service: u16,
        host: &str,
    ) -> Result<Server> {
        let setup = Setup::new(programs)?;
        let slots = if rule == Rule::Concurrent {
            SLOTS
        } else {
            FITTING_SLOTS
        };
        let command = match self {
            Self::Weir => setup.gate(&requests(Some(rule), service), host),
            Self::Unthrottled => setup.gate(&requests(None, service), host),
            Self::Envoy => envoy(&setup, rule, service),
            Self::Nginx => nginx(&setup, rule, service),
            Self::Haproxy => haproxy(&setup, slots, service),
            Self::Traefik => traefik(&setup, slots, service),
        };
        let server = setup.start(command?).await?;
        let customer = Customer::new(0, server.port);
        // The others have their routes when they listen, and would take this request as a sample.
        let is_ready = async || Ok(self != Self::Traefik || customer.succeeds(INSTANT).await);
        wait_until("the routes of a proxy", is_ready).await?;
        Ok(server)
    }
}

fn requests(rule: Option<Rule>, service: u16) -> String {
    let route = |(name, path)| {
        format!("[[route]]\nname = '{name}'\npath = '{path}'\nservice = 'a'\npriority = '{name}'\n")
    };
    let routes = [("normal", "/"), ("low", "/low"), ("critical", "/critical")].map(route);
    let rule = match rule {
        None => String::new(),
        Some(Rule::Throttle) => "throttle = 'adaptive'".into(),
        Some(Rule::Concurrent) => format!("[[limit]]\nname = 'a'\nconcurrent = '{SLOTS} requests'"),
        Some(Rule::Wait) => {
            "[[limit]]\nname = 'a'\nrate = '20 requests/s'\nburst = '1 request'\nwait = '200ms'"
                .into()
        }
    };
    format!(
        "version = 1\n{}[[service]]\nname = 'a'\nendpoints = ['http://127.0.0.1:{service}']\n{rule}\n",
        routes.concat()
    )
}

fn envoy(setup: &Setup<'_>, rule: Rule, service: u16) -> Result<Command> {
    let (mut cluster, mut filters) = (envoy::cluster("a", &[service]), Vec::new());
    if rule == Rule::Concurrent {
        cluster["circuit_breakers"] = json!({"thresholds": [{"max_requests": SLOTS}]});
    } else {
        // The two intervals have no default. These are the values of Envoy's manual.
        filters.push(json!({"name": "adaptive", "typed_config": {
            "@type": format!("{}.filters.http.adaptive_concurrency.v3.AdaptiveConcurrency", envoy::EXTENSIONS),
            "gradient_controller_config": {
                "concurrency_limit_params": {"concurrency_update_interval": "0.1s"},
                "min_rtt_calc_params": {"interval": "60s"},
            },
        }}));
    }
    let route = json!({"match": {"prefix": "/"}, "route": {"cluster": "a"}});
    setup.envoy(&envoy::listener(setup.port, &[route], filters), &cluster)
}

fn nginx(setup: &Setup<'_>, rule: Rule, service: u16) -> Result<Command> {
    let paced = |rate, burst| {
        format!("limit_req_zone all zone=a:1m rate={rate}r/s; limit_req zone=a burst={burst};")
    };
    let limit = match rule {
        // Slightly below the capacity, at which the queue of the service would wander without bound.
        Rule::Throttle => paced((0.95 * CAPACITY) as u32, 35),
        Rule::Wait => paced(20, 4),
        Rule::Concurrent => format!("limit_conn_zone all zone=a:1m; limit_conn a {SLOTS};"),
    };
    setup.nginx(&format!(
        "{limit} error_log stderr crit; upstream a {{ server 127.0.0.1:{service}; keepalive 256; }}
        server {{
            listen 127.0.0.1:{};
            location / {{ proxy_pass http://a; proxy_http_version 1.1; proxy_set_header Connection ''; }}
        }}",
        setup.port
    ))
}

fn haproxy(setup: &Setup<'_>, slots: u32, service: u16) -> Result<Command> {
    let sections = format!(
        "http-request set-priority-class int(-1) if {{ path /critical }}
            default_backend a
        backend a
            http-reuse always
            timeout queue 100ms
            server one 127.0.0.1:{service} maxconn {slots}"
    );
    setup.haproxy(2_000, "", &sections)
}

fn traefik(setup: &Setup<'_>, slots: u32, service: u16) -> Result<Command> {
    let http = json!({
        "routers": {"a": {"rule": "PathPrefix(`/`)", "service": "backend", "middlewares": ["a"]}},
        "middlewares": {"a": {"inFlightReq": {"amount": slots}}},
    });
    setup.traefik(http, service)
}
