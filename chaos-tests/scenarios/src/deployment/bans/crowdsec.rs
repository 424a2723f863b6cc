//! CrowdSec's local API on one host, and its custom bouncer with the files of the examples.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};

use super::{
    programs::{example, unpacked, write_script},
    test::{Findings, LONGEST_SECONDS, stored_ban},
};
use crate::{
    clock, command,
    fleet::{Fleet, plan::Site},
    process::Server,
    traffic::probe::{EFFECT_WITHIN, Probe},
};

/// The host that runs the local API and the custom bouncer.
const HOST: usize = 1;
const API_PORT: u16 = 8080;
/// The place of the script in the example's settings.
const SCRIPT: &str = "/usr/local/bin/weir-crowdsec";

/// Adds and deletes decisions with `cscli`.
pub(super) fn test(fleet: &Fleet, directory: &Path, findings: &Findings) -> Result<()> {
    let crowdsec = CrowdSec::start(fleet, directory)?;
    check_decisions(fleet, &crowdsec, findings).with_context(|| {
        let [input, messages] = [crowdsec.input(), crowdsec.messages()]
            .map(|path| fs::read_to_string(path).unwrap_or_default());
        format!("the bouncer has sent:\n{input}Weir has logged:\n{messages}")
    })
}

fn check_decisions(fleet: &Fleet, crowdsec: &CrowdSec<'_>, findings: &Findings) -> Result<()> {
    let probe = |third, last| Probe::new(&fleet.plan, Ipv4Addr::new(198, 19, third, last));

    let (earlier, plain, in_range) = (probe(2, 1)?, probe(2, 2)?, probe(3, 77)?);
    let (asked, protected) = (probe(2, 3)?, fleet.plan.hosts[0].v4());
    crowdsec.cscli(&format!("decisions add --ip {}", earlier.address))?;
    let bouncer = crowdsec.start_custom_bouncer()?;
    // The local API dates a decision before it stores it, and sends those dated after the previous poll. So a poll in
    // between loses the decision for good.
    let decide = |words: &str| bouncer.suspended(|| crowdsec.cscli(words));
    findings.delay(
        "CrowdSec: a bouncer that starts catches up",
        earlier.wait_until_dropped()?,
    );

    decide(&format!(
        "decisions add --ip {} --type captcha",
        asked.address
    ))?;
    decide(&format!("decisions add --ip {protected}"))?;
    decide("decisions add --range 198.19.3.9/24 --duration 9000h")?;
    let address = plain.address;
    decide(&format!(
        "decisions add --ip {address} --duration 10m --reason scanner"
    ))?;
    findings.delay(
        "CrowdSec: a decision stops an address",
        plain.wait_until_dropped()?,
    );
    in_range.wait_until_dropped()?;
    let ban = stored_ban(fleet, &plain)?;
    ensure!(
        ban.origin == "crowdsec" && ban.reason == "scanner",
        "the ban does not name CrowdSec and its scenario: {ban:?}"
    );
    findings.time_left("CrowdSec: a ban of 10 minutes lasts", &ban, 600);
    let longest = stored_ban(fleet, &in_range)?;
    findings.time_left(
        "CrowdSec: a ban of a range for 375 days lasts",
        &longest,
        LONGEST_SECONDS,
    );
    crowdsec.wait_for_message("the type is \"captcha\"")?;
    crowdsec.wait_for_message(&format!("{protected}/32 must not be banned"))?;
    ensure!(asked.count_dropping()? == 0, "a captcha has become a ban");

    decide(&format!("decisions add --ip {address} --duration 1h"))?;
    decide(&format!("decisions delete --ip {}", earlier.address))?;
    findings.delay(
        "CrowdSec: a deletion lets an address through",
        earlier.wait_until_passed()?,
    );
    let prolonged = clock::wait_for("a prolonged ban", EFFECT_WITHIN, || {
        let ban = stored_ban(fleet, &plain).ok();
        ban.filter(|ban| ban.left_ms > 600_000)
    })?;
    findings.time_left("CrowdSec: a prolonged ban lasts", &prolonged, 3_600);
    Ok(())
}

/// The local API, without the vendor's central one.
pub(super) struct CrowdSec<'a> {
    fleet: &'a Fleet,
    pub(super) directory: PathBuf,
    api: SocketAddr,
    server: Option<Server>,
}

impl<'a> CrowdSec<'a> {
    pub(super) fn start(fleet: &'a Fleet, directory: &Path) -> Result<Self> {
        let site = &fleet.plan.hosts[HOST];
        let api = SocketAddr::from((site.v4(), API_PORT));
        let mut crowdsec = Self {
            fleet,
            directory: directory.to_owned(),
            api,
            server: None,
        };
        fs::create_dir_all(directory)?;
        let settings = format!(
            "common: {{log_media: stdout, log_level: warn}}\n\
             config_paths: {{config_dir: {here}, data_dir: {here}, hub_dir: {here}}}\n\
             db_config: {{type: sqlite, db_path: {here}/crowdsec.db, use_wal: true}}\n\
             api:\n  client: {{credentials_path: {here}/credentials.yaml}}\n  \
             server: {{listen_uri: \"{api}\", profiles_path: {profiles}}}\n",
            here = directory.display(),
            profiles = unpacked("crowdsec", "etc/crowdsec/profiles.yaml").display(),
        );
        fs::write(directory.join("config.yaml"), settings)?;
        fs::write(directory.join("credentials.yaml"), "")?;
        crowdsec.cscli("machines add test --auto")?;
        let mut server = crowdsec.program("crowdsec");
        let log = directory.join("crowdsec.log");
        crowdsec.server = Some(Server::start(server.arg("-no-cs"), &log)?);
        let connect = || TcpStream::connect(api).ok();
        site.namespace
            .inside(|| clock::wait_for("CrowdSec's API", EFFECT_WITHIN, connect))??;
        Ok(crowdsec)
    }

    fn program(&self, name: &str) -> Command {
        let program = unpacked("crowdsec", "usr/bin").join(name);
        let mut command = self.fleet.plan.hosts[HOST].namespace.command(program);
        command
            .current_dir(&self.directory)
            .args(["-c", "config.yaml"]);
        command
    }

    pub(super) fn cscli(&self, words: &str) -> Result<String> {
        command::run(self.program("cscli").args(words.split(' ')))
    }

    /// Registers the bouncer of a package on a host, and returns its command. It has the package's settings,
    /// changed by `local`.
    pub(super) fn bouncer(&self, package: &str, site: &Site, local: &str) -> Result<Command> {
        let name = format!("{package}-{}", site.name);
        let key = self.cscli(&format!("--output raw bouncers add {name}"))?;
        let settings = self.directory.join(format!("{name}.yaml"));
        let packaged = format!("etc/crowdsec/bouncers/{package}.yaml");
        fs::copy(unpacked(package, &packaged), &settings)?;
        let (api, key) = (self.api, key.trim());
        let local = format!("{local}api_url: http://{api}/\napi_key: {key}\nlog_mode: stdout\n");
        fs::write(settings.with_extension("yaml.local"), local)?;
        let program = unpacked(package, "usr/bin").join(package);
        let mut command = site.namespace.command(program);
        command.arg("-c").arg(settings);
        Ok(command)
    }

    /// Starts the custom bouncer with the script and the settings of the examples.
    pub(super) fn start_custom_bouncer(&self) -> Result<Server> {
        let script = self.directory.join("weir-crowdsec");
        // The machine's system log gets no messages of the test.
        let to_file = format!(
            "logger --no-act --socket /nonexistent --socket-errors=off --stderr 2>> {} ",
            self.messages().display()
        );
        let with_copy = format!("tee {} | weir ban", self.input().display());
        write_script(
            &script,
            &example("weir-crowdsec")?
                .replace("logger ", &to_file)
                .replace("weir ban", &with_copy),
        )?;
        let local = example("crowdsec-custom-bouncer.yaml.local")?;
        let local = local.replace(SCRIPT, &script.display().to_string());
        let site = &self.fleet.plan.hosts[HOST];
        let mut bouncer = self.bouncer("crowdsec-custom-bouncer", site, &local)?;
        self.fleet.operator.equip(&mut bouncer, HOST)?;
        Server::start(&mut bouncer, &self.directory.join("bouncer.log"))
    }

    fn input(&self) -> PathBuf {
        self.directory.join("input.log")
    }

    fn messages(&self) -> PathBuf {
        self.directory.join("messages.log")
    }

    fn wait_for_message(&self, text: &str) -> Result<()> {
        clock::wait_for(&format!("the message \"{text}\""), EFFECT_WITHIN, || {
            let messages = fs::read_to_string(self.messages()).ok()?;
            messages.contains(text).then_some(())
        })
    }
}
