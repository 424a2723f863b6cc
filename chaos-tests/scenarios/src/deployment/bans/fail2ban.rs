//! fail2ban on one host, with the action of the examples.

use std::{
    fs::{self, OpenOptions},
    io::Write as _,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Result, ensure};
use weir_model::time::millis;

use super::{
    programs::{example, unpacked},
    test::{Findings, LONGEST_SECONDS, stored_ban},
};
use crate::{
    clock, command,
    fleet::{Fleet, Operator},
    namespace::Namespace,
    process::Server,
    traffic::probe::{EFFECT_WITHIN, Probe},
};

/// The host that runs fail2ban.
const HOST: usize = 0;
/// The name that fail2ban finds for its host. It is in every `/etc/hosts`, so no resolver is asked.
const HOST_NAME: &str = "localhost";
/// The time after which fail2ban prolongs the second ban of an address.
const PROLONGED_AFTER: Duration = Duration::from_secs(10);
/// The jails with their own settings. Each bans an address for one line in the log of its name.
const JAILS: [(&str, &str); 4] = [
    ("plain", "bantime = 10m"),
    ("permanent", "bantime = -1"),
    (
        "years",
        "bantime = 2y\naction = weir[origin=\"<sh-hostname>/long-<name>\"]",
    ),
    (
        "repeated",
        "bantime = 2\nbantime.increment = true\nbantime.multipliers = 1 6",
    ),
];

/// Bans and unbans through each jail.
pub(super) fn test(fleet: &Fleet, directory: &Path, findings: &Findings) -> Result<()> {
    let probe = |last| Probe::new(&fleet.plan, Ipv4Addr::new(198, 19, 1, last));
    let fail2ban = Fail2ban::start(fleet, HOST, directory)?;

    // This comes first, so that the other steps fill the time until fail2ban prolongs the ban.
    let repeated = probe(1)?;
    fail2ban.client(&format!("set repeated banip {}", repeated.address))?;
    fail2ban.wait_for_log(&format!("[repeated] Unban {}", repeated.address))?;
    fail2ban.client("set repeated bantime 600")?;
    let repeated_at = UNIX_EPOCH.elapsed()?;
    fail2ban.offend("repeated", &repeated)?;

    let plain = probe(2)?;
    fail2ban.offend("plain", &plain)?;
    findings.delay(
        "fail2ban: a line in a log stops an address",
        plain.wait_until_dropped()?,
    );
    let ban = stored_ban(fleet, &plain)?;
    ensure!(
        ban.origin.starts_with(HOST_NAME)
            && ban.origin.ends_with("/plain")
            && ban.reason == "plain",
        "the ban does not name its host and its jail: {ban:?}"
    );
    findings.time_left("fail2ban: a ban of 10 minutes lasts", &ban, 600);
    fail2ban.client(&format!("set plain unbanip {}", plain.address))?;
    findings.delay(
        "fail2ban: an unban lets it through",
        plain.wait_until_passed()?,
    );

    for (last, jail, what) in [
        (3, "permanent", "fail2ban: a permanent ban lasts"),
        (4, "years", "fail2ban: a ban of two years lasts"),
    ] {
        let banned = probe(last)?;
        fail2ban.offend(jail, &banned)?;
        banned.wait_until_dropped()?;
        findings.time_left(what, &stored_ban(fleet, &banned)?, LONGEST_SECONDS);
    }

    // An operator's ban outlasts that of a jail.
    let shared = probe(5)?;
    let address = shared.address.to_string();
    fail2ban.client(&format!("set plain banip {address}"))?;
    shared.wait_until_dropped()?;
    fleet.operator.run(1, &["ban", &address, "--for", "1h"])?;
    fail2ban.client(&format!("set plain unbanip {address}"))?;
    let kept = stored_ban(fleet, &shared)?;
    findings.time_left(
        "fail2ban: an unban leaves another origin's ban",
        &kept,
        3_600,
    );

    // The first command may have had the longer time already, but only the second one gives this end.
    let end = repeated_at + PROLONGED_AFTER + Duration::from_secs(3_600);
    let prolonged = clock::wait_for("a prolonged ban", EFFECT_WITHIN, || {
        let ban = stored_ban(fleet, &repeated).ok();
        ban.filter(|ban| ban.ends_at_ms >= millis(end))
    })?;
    repeated.wait_until_dropped()?;
    findings.time_left("fail2ban: a prolonged ban lasts", &prolonged, 3_600);
    let log = fail2ban.log()?;
    ensure!(
        !log.contains("ERROR"),
        "fail2ban has logged an error:\n{log}"
    );
    Ok(())
}

/// A running fail2ban. Dropping it stops it, which lifts its bans.
pub(crate) struct Fail2ban {
    namespace: Namespace,
    operator: Operator,
    host: usize,
    directory: PathBuf,
    server: Option<Server>,
}

impl Fail2ban {
    pub(crate) fn start(fleet: &Fleet, host: usize, directory: &Path) -> Result<Self> {
        let mut fail2ban = Self {
            namespace: fleet.plan.hosts[host].namespace.clone(),
            operator: fleet.operator.clone(),
            host,
            directory: directory.to_owned(),
            server: None,
        };
        fail2ban.configure()?;
        let mut server = fail2ban.program("fail2ban-server")?;
        let output = directory.join("output.log");
        fail2ban.server = Some(Server::start(server.args(["-f", "start"]), &output)?);
        for (jail, _) in JAILS {
            fail2ban.wait_for_log(&format!("Jail '{jail}' started"))?;
        }
        Ok(fail2ban)
    }

    fn configure(&self) -> Result<()> {
        let directory = &self.directory;
        let here = directory.display();
        fs::create_dir_all(directory.join("action.d"))?;
        fs::write(directory.join("action.d/weir.conf"), example("weir.conf")?)?;
        let settings = format!(
            "[Definition]\nloglevel = INFO\nlogtarget = {here}/fail2ban.log\nsyslogsocket = auto\n\
             allowipv6 = auto\nsocket = {here}/socket\npidfile = {here}/pid\ndbfile = :memory:\n\
             dbpurgeage = 1d\n"
        );
        fs::write(directory.join("fail2ban.conf"), settings)?;
        let mut jails = format!(
            "[DEFAULT]\nenabled = true\naction = weir\nbackend = polling\nusedns = no\n\
             ignoreself = false\nmaxretry = 1\nfindtime = 10m\nfilter =\ndatepattern = {{NONE}}\n\
             failregex = ^wrong password from <ADDR>$\nlogpath = {here}/%(__name__)s.offences\n"
        );
        for (jail, settings) in JAILS {
            jails += &format!("[{jail}]\n{settings}\n");
            fs::write(self.offences(jail), "")?;
        }
        Ok(fs::write(directory.join("jail.conf"), jails)?)
    }

    fn offences(&self, jail: &str) -> PathBuf {
        self.directory.join(format!("{jail}.offences"))
    }

    /// Returns a program of the package, which runs on the host under [`HOST_NAME`].
    fn program(&self, name: &str) -> Result<Command> {
        let mut command = self.namespace.command("unshare");
        self.operator.equip(&mut command, self.host)?;
        command
            .args([
                "--uts",
                "sh",
                "-c",
                "hostname \"$0\" && exec \"$@\"",
                HOST_NAME,
            ])
            .arg(unpacked("fail2ban", "usr/bin").join(name))
            .arg("-c")
            .arg(&self.directory)
            .env(
                "PYTHONPATH",
                unpacked("fail2ban", "usr/lib/python3/dist-packages"),
            );
        Ok(command)
    }

    fn client(&self, words: &str) -> Result<()> {
        command::run(self.program("fail2ban-client")?.args(words.split(' '))).map(drop)
    }

    /// Appends a line with the probe's address to the log that a jail watches.
    pub(crate) fn offend(&self, jail: &str, probe: &Probe) -> Result<()> {
        let mut log = OpenOptions::new().append(true).open(self.offences(jail))?;
        let line = format!("wrong password from {}\n", probe.address);
        Ok(log.write_all(line.as_bytes())?)
    }

    fn log(&self) -> Result<String> {
        Ok(fs::read_to_string(self.directory.join("fail2ban.log"))?)
    }

    fn wait_for_log(&self, text: &str) -> Result<()> {
        clock::wait_for(&format!("\"{text}\" in the log"), EFFECT_WITHIN, || {
            self.log().is_ok_and(|log| log.contains(text)).then_some(())
        })
    }
}
