//! Test of `deploy/compose`: the demonstration with each version of Compose, and with the newest one also the
//! dashboards, the other commands of the README, and a flood with killed daemons.

mod dashboards;
mod flood;

use std::{os::unix::fs::symlink, path::Path};

use anyhow::{Result, ensure};

use super::{docker, manual::Manual, repository, sandbox::Sandbox, terminal::Terminal};
use crate::{documents::Step, finding::Finding, progress};

const MANUAL: Manual = Manual("deploy/compose/README.md");
/// The place at which `cargo xtask` installs Compose 2.
const COMPOSE_2: &str = "target/tools/compose/bin/docker-compose";
/// The quota of `edge.toml`.
const QUOTA: f64 = 10.0;

/// Runs the test. A missed bar is a finding, not an error.
pub(crate) fn test(files: &Path, findings: &mut Vec<Finding>) -> Result<()> {
    let sandbox = progress::step("docker", || {
        Sandbox::start(files, "compose", docker::SCRIPT)
    })?;
    progress::step("images", || docker::make_images(&sandbox, &[]))?;
    symlink(repository(), sandbox.directory().join("checkout"))?;
    let mut terminal = sandbox.terminal()?;
    terminal.run(include_str!("terminal.sh"))?;
    let result = play(&sandbox, &mut terminal, findings);
    terminal.explain(
        result,
        "tail -n 30 ~/up.log; docker ps --all --format '{{.Names}}: {{.Status}}'",
    )
}

fn play(sandbox: &Sandbox, terminal: &mut Terminal, findings: &mut Vec<Finding>) -> Result<()> {
    progress::step("up, 1.29", || start(terminal))?;
    if repository().join(COMPOSE_2).exists() {
        progress::step("down, 1.29", || {
            terminal.run_all(&[
                "deploy/compose/kill-leader.sh 0",
                "docker compose -f deploy/compose/compose.yaml down --volumes --timeout 0",
            ])
        })?;
        terminal.run(&format!("use_plug_in {COMPOSE_2}"))?;
        progress::step("up, 2", || start(terminal))?;
    } else {
        progress::note("Compose 2 is not tested, since only micromamba can install it");
    }
    progress::step("dashboards", || dashboards::check(terminal, findings))?;
    progress::step("closed", || refuses_strangers(terminal))?;
    progress::step("requests", || {
        let output = MANUAL.follow("Send traffic of your own", terminal)?;
        let is_admitted = |line: &&str| line.starts_with("node") && line.ends_with(" 200");
        let admitted = output.lines().filter(is_admitted).count() as f64;
        findings.push(Finding::new(
            "admitted by three gates, of 12",
            admitted,
            (QUOTA, QUOTA),
            "requests",
        ));
        MANUAL.follow("Prometheus and Grafana", terminal)
    })?;
    findings.extend(progress::step("flood", || {
        flood::run(sandbox, terminal, |terminal| {
            terminal.run("cd -P ~/checkout")?;
            let output = MANUAL.follow("Kill the leader", terminal)?;
            ensure!(output.contains("leads now"), "{output}");
            terminal.run("cd deploy/compose").map(drop)
        })
    })?);
    progress::step("failures", || {
        // The volumes that the images of 0.8.0 have written must open.
        terminal.run_all(&[
            "docker compose stop --timeout 2 gate3 node3",
            "docker run --rm -v weir_state3:/a -v weir_counters3:/b --entrypoint sh weir:0.8.0 -ec 'chown -R 999:999 /a; chown -R 998:998 /b'",
            "docker compose up -d gate3",
        ])?;
        terminal.until("docker compose exec node3 weir status", "")?;
        terminal.run("docker run --rm -v weir_state3:/a -v weir_counters3:/b --entrypoint sh weir:0.8.0 -c '! find /a /b -nouser | grep .'")?;
        MANUAL.follow("Other failures", terminal)?;
        terminal.until("curl -sS 198.19.53.23:8080/api", "admitted")?;
        terminal.until("docker compose logs zookeeper2", "org.apache.zookeeper")?;
        // Debian 12's own release can stop committing for good.
        terminal.until(
            "(exec 3<>/dev/tcp/198.19.53.12/2181; printf srvr >&3; cat <&3)",
            "Zookeeper version: 3.9.",
        )?;
        terminal.until(
            "! docker ps --filter health=starting --filter health=unhealthy | grep weir",
            "",
        )
    })?;
    progress::step("down", || MANUAL.follow("Remove it", terminal).map(drop))
}

/// Checks that a container without secrets reads only metrics.
fn refuses_strangers(terminal: &mut Terminal) -> Result<()> {
    const STRANGER: &str = "docker run --rm --network weir_fleet --entrypoint";
    let curl = format!("{STRANGER} curl weir:0.8.0 -fsS --noproxy '*' --max-time 10");
    terminal.until(
        "docker exec $(docker ps -qf name=node1) weir status --json",
        r#""is_closed":true"#,
    )?;
    terminal.run_all(&[
        &format!("{curl} 198.19.53.21:9600/metrics"),
        &format!("! {STRANGER} weir weir:0.8.0 --address http://198.19.53.21:7946 limits"),
        &format!("! {curl} --no-fail --http2-prior-knowledge 198.19.53.21:7947"),
        &format!("! {curl} --no-fail --http2-prior-knowledge 198.19.53.51:7947"),
    ])?;
    terminal.fails(&format!("{curl} 198.19.53.21:9600/events"), "401")?;
    terminal.fails(
        &format!("{curl} -H 'host: localhost' 198.19.53.41:9600/events"),
        "403",
    )
}

/// Runs the first command of the manual without any of its images, until it shows a dropped packet and a 429.
fn start(terminal: &mut Terminal) -> Result<()> {
    terminal.run("hide_images")?;
    for step in MANUAL.steps("Start")? {
        if let Step::Command(shown) = step {
            terminal.run(&format!("{} >~/up.log 2>&1 &", shown.text))?;
        }
    }
    terminal.until("cat ~/up.log", "The limits are in force")?;
    terminal.until(
        "grep -E '[1-9][0-9]* dropped .* [1-9][0-9]* got 429' ~/up.log",
        "",
    )?;
    terminal.run("! grep -i pulling ~/up.log")?;
    for (name, path, text) in [
        ("console", "/events", "flood"),
        ("gateway", "/", "admitted"),
    ] {
        let printed = format!(r#"$(grep -m 1 -oP ' {name} +\Khttp://127\S+' ~/up.log)"#);
        terminal.until(
            &format!("curl -fsSN --max-time 10 {printed}{path} | grep -m 1 {text}"),
            text,
        )?;
    }
    Ok(())
}
