//! The recipe for crawlers.

use std::fs;

use super::site::{MAX_ATTEMPTS, OFFICE, Visitor, file, service};
use crate::gateway::support::{Gate, until};

#[tokio::test]
async fn named_crawlers_share_a_rate_and_can_always_read_the_rules() {
    let backend = service().await;
    let gate = Gate::new(&file("crawlers.toml", &backend)).start().await;
    for (network, agent) in [(1, "GreedyBot/2"), (OFFICE, "greedybot")] {
        let visitor = Visitor::new(gate.http, network, 1);
        let headers = [("user-agent", agent)];
        assert_eq!(visitor.get("/", &headers).await.status, 403);
        assert_eq!(visitor.get("/robots.txt", &headers).await.status, 200);
    }
    for (network, agent, expected) in [
        (1, "Mozilla/5.0 (compatible; FindBot/1.0)", 30),
        (2, "WebSpider", 0),
        (1, "Mozilla/5.0", MAX_ATTEMPTS),
        (OFFICE, "FindBot/1.0", MAX_ATTEMPTS),
    ] {
        let visitor = Visitor::new(gate.http, network, 1);
        let headers = [("user-agent", agent)];
        assert_eq!(visitor.admitted("/", &headers).await, expected, "{agent}");
        let rules = visitor.get("/robots.txt", &headers).await;
        assert_eq!(rules.body, "User-agent: *\nCrawl-delay: 2\n");
    }
}

#[tokio::test]
async fn networks_are_only_logged_until_the_mode_is_removed() {
    let backend = service().await;
    let file = file("crawlers.toml", &backend);
    let gate = Gate::new(&file);
    let log = gate.directory().join("access.log");
    let gate = gate.set_text("log.access", log.display()).start().await;
    let admitted = |network, host| Visitor::new(gate.http, network, host).admitted("/", &[]);
    assert_eq!(admitted(1, 1).await, MAX_ATTEMPTS);
    let lines = || fs::read_to_string(&log).unwrap();
    until("the log is complete", async || {
        lines().matches('\n').count() == MAX_ATTEMPTS
    })
    .await;
    assert_eq!(
        lines().matches(r#""shadow_limits":["networks"]"#).count(),
        MAX_ATTEMPTS - 120
    );

    gate.apply(&file.replace("mode   = \"shadow\"", "")).await;
    assert_eq!(admitted(2, 1).await, 120);
    assert_eq!(admitted(2, 2).await, 0);
}
