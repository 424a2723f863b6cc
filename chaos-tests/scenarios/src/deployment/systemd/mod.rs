//! Test of the Debian package and its units, on three machines that boot with systemd.

mod bad_files;
mod stop;

use std::{fs, net::SocketAddr, path::Path, process::Command};

use anyhow::{Context as _, Result};

use super::{
    manual::{self, Manual},
    repository,
    sandbox::{HOSTS, ROUTER, Sandbox},
    secrets,
    terminal::Terminal,
    upgrade,
};
use crate::{command, finding::Finding, process, progress, traffic::requests::Service};

const TUTORIAL: Manual = Manual("docs/start/fleet.md");
const GATES: Manual = Manual("docs/operate/gates.md");
const UNITS: Manual = Manual("deploy/systemd/README.md");
const PACKAGE: &str = concat!("weir_", env!("CARGO_PKG_VERSION"), "-1_amd64.deb");
/// The packages of the machines, which reach no mirror: an init system, and those that the manuals install.
const INSTALLED: &str = "systemd-sysv dbus ca-certificates iproute2 iputils-ping curl python3 default-jre-headless zookeeper procps";
/// A command that succeeds if the gate of a machine is ready.
const READY: &str = "curl -fsS 127.0.0.1:9601/readyz";

/// Runs the test, which begins with the package `older` if there is one. A missed bar is a finding, not an error.
pub(crate) fn test(older: Option<&Path>, findings: &mut Vec<Finding>) -> Result<()> {
    let programs = process::own_directory()?;
    let files = programs.with_file_name("systemd");
    let built = programs.with_file_name("debian").join(PACKAGE);
    progress::step("debian", || install_debian(&files))?;
    let sandbox = progress::step("boot", || {
        Sandbox::start(&files, "systemd", include_str!("machines.sh"))
    })?;
    let offer = |package: &Path| {
        fs::copy(package, sandbox.directory().join("package").join(PACKAGE))
            .with_context(|| package.display().to_string())
    };
    let mut machines = [
        log_in(&sandbox, 1)?,
        log_in(&sandbox, 2)?,
        log_in(&sandbox, 3)?,
    ];
    let service = Service::at(sandbox.network(), ROUTER)?;
    let mut play = || {
        offer(&built)?;
        progress::step("one host", || {
            // Only ZooKeeper needs it, and a minimal Debian lacks it.
            machines[2].run("dpkg --purge procps")?;
            UNITS.follow("A gateway on one host", &mut machines[2])?;
            bad_files::of_gate(&mut machines[2])?;
            reads_secrets(&mut machines[2])?;
            serves_applications(&mut machines[2])?;
            purge(&mut machines[2..])
        })?;
        offer(older.unwrap_or(&built))?;
        progress::step("tutorial", || form_fleet(&mut machines))?;
        offer(&built)?;
        progress::step("upgrade", || {
            let gates = HOSTS.map(|host| SocketAddr::from((host, 80)));
            findings.extend(upgrade::under_load(&sandbox, &service, &gates, || {
                refuses_without_secret(&mut machines[0])?;
                for machine in &mut machines {
                    UNITS.follow("First round", machine)?;
                    upgrade(machine)?;
                }
                for machine in &mut machines {
                    UNITS.follow("Second round", machine)?;
                }
                machines[0]
                    .until("weir status --json", r#""is_closed":true"#)
                    .map(drop)
            })?);
            Ok(())
        })?;
        findings.extend(progress::step("reload, stop", || {
            stop::after_reload(&sandbox, &service, &mut machines[1])
        })?);
        progress::step("certificates", || {
            GATES.follow("A CA for the fleet", &mut machines[0])?;
            GATES.follow_on("Certificates of gates", &mut machines)?;
            machines[0].until("curl -fsS 127.0.0.1:9601/metrics", "weir_peers_reachable 2")?;
            machines[0].until("weir status", "")
        })?;
        progress::step("reboot lock", || unlock_after_boot(&mut machines[2]))?;
        progress::step("bad files", || bad_files::of_node(&mut machines[2]))?;
        progress::step("removal", || {
            TUTORIAL.follow_on("5. Take it off again", &mut machines[..2])?;
            purge(&mut machines)
        })
    };
    let result = play();
    for (number, machine) in (1..).zip(&mut machines) {
        if let Ok(journal) = machine.run("journalctl --output short-precise --unit 'weir*'") {
            fs::write(
                sandbox.directory().join(format!("edge-{number}.journal")),
                journal,
            )?;
        }
    }
    result.with_context(|| format!("the journals are in {}", sandbox.directory().display()))
}

/// Installs the machines' Debian in `files/debian`, unless an earlier run has finished that.
fn install_debian(files: &Path) -> Result<()> {
    let tree = files.join("debian");
    let list = tree.join("installed");
    if fs::read_to_string(&list).is_ok_and(|list| list == INSTALLED) {
        return Ok(());
    }
    fs::create_dir_all(files)?;
    command::run(
        Command::new("rm")
            .args(["-rf", "--one-file-system"])
            .arg(&tree),
    )?;
    let mut script = Command::new(repository().join("deploy/container/debian-tree.sh"));
    command::run(script.arg(&tree).args(INSTALLED.split(' ')))?;
    Ok(fs::write(list, INSTALLED)?)
}

fn log_in(sandbox: &Sandbox, number: usize) -> Result<Terminal> {
    let mut terminal = sandbox.terminal_of(&format!(
        "nsenter --all --target $(<edge-{number}.pid) bash -s"
    ))?;
    terminal
        .run("cd /srv; export HOME=/srv PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive")?;
    terminal.until("systemctl is-active multi-user.target", "active")?;
    Ok(terminal)
}

/// Follows the tutorial on two machines, adds the third, and applies the quotas of the trials.
fn form_fleet(machines: &mut [Terminal; 3]) -> Result<()> {
    TUTORIAL.follow_on("1. Install the package", machines)?;
    // The package of 0.8.0 cannot make the secret, and ignores its file.
    machines[0].run(r#"weir secret --help || weir() { if [ $1 = secret ]; then tr -d - </proc/sys/kernel/random/uuid | install -m 0600 /dev/stdin /etc/weir/fleet.secret; else command weir "$@"; fi; }"#)?;
    TUTORIAL.follow_on("2. Start ZooKeeper", &mut machines[..2])?;
    TUTORIAL.follow_on("3. Two hosts, one budget", &mut machines[..2])?;
    TUTORIAL.follow_on("4. Add a gate to each host", &mut machines[..2])?;
    let node_file =
        machines[1].run("sed 's/edge-2/edge-3/; s/2.12:/2.13:/' /etc/weir/node.toml")?;
    machines[2].write("/etc/weir/node.toml", &format!("{node_file}\n"))?;
    manual::enter(machines, 0, "scp /etc/weir/fleet.secret edge-3:/etc/weir/")?;
    machines[2].run("systemctl enable --now weir-node")?;
    let host_file =
        format!("[http]\nlisten = \"[::]:80\"\n[client]\ntrusted_proxies = [\"{ROUTER}\"]\n");
    for machine in machines.iter_mut() {
        machine.write("/etc/weir/gate.toml", &host_file)?;
        machine.run("systemctl try-restart weir-gate")?;
    }
    // The tutorial's quota stays, since the manual's command has no `--force`.
    let kept = "\n[[limit]]\nname = 'client'\nper = 'address'\nquota = '1G requests/day'\n";
    machines[2].write(
        "edge.toml",
        &(upgrade::requests_file() + &stop::route() + kept),
    )?;
    GATES.follow("A fleet", &mut machines[2])?;
    for machine in machines {
        machine.until(
            "curl -fsS 127.0.0.1:9601/metrics",
            "weir_requests_version 2",
        )?;
        machine.until(READY, "ok")?;
        machine.until("weir voters | grep -c edge-", "3")?;
    }
    Ok(())
}

/// Checks that an upgrade on a machine without the secret fails, names the rounds, and leaves the daemon running.
fn refuses_without_secret(machine: &mut Terminal) -> Result<()> {
    machine.run("daemon=$(systemctl show -P MainPID weir-node); mv /etc/weir/fleet.secret .")?;
    machine.fails(
        &format!("dpkg --install target/debian/{PACKAGE}"),
        "two rounds",
    )?;
    machine.run_all(&[
        "[ $(systemctl show -P MainPID weir-node) = $daemon ]",
        READY,
        "mv fleet.secret /etc/weir/",
    ])?;
    UNITS.follow("First round", machine)?;
    machine.run("dpkg --configure weir && sleep 6")?;
    machine.until("weir status", "").map(drop)
}

/// Upgrades a machine, and checks that both programs were replaced and the operator's file was kept.
fn upgrade(machine: &mut Terminal) -> Result<()> {
    UNITS.follow("Upgrade", machine)?;
    for unit in ["weir-node", "weir-gate"] {
        machine.run(&format!(
            "[ /proc/$(systemctl show -P MainPID {unit})/exe -ef /usr/bin/{unit} ]"
        ))?;
    }
    machine.run_all(&[
        "grep trusted_proxies /etc/weir/gate.toml",
        "! ls /etc/weir/*.dpkg-*",
    ])
}

/// Gives a gate on one host a secret in a file, and then as a credential of its unit. Both outlast a reload.
fn reads_secrets(machine: &mut Terminal) -> Result<()> {
    const DROP_INS: &str = "/etc/systemd/system/weir-gate.service.d";
    machine.run_all(&[
        "cp /etc/weir/gate.toml plain.toml",
        "echo in-file | install -D -g weir-gate -m 0640 /dev/stdin /etc/weir/secrets/key",
        "echo in-unit | install -m 0600 /dev/stdin /etc/key",
        &format!(r"mkdir {DROP_INS}; printf '[Service]\nLoadCredential=key:/etc/key\n' >{DROP_INS}/key.conf"),
    ])?;
    for (directory, value, action) in [
        ("/etc/weir/secrets", "in-file", "systemctl reload weir-gate"),
        (
            "/run/credentials/weir-gate.service",
            "in-unit",
            "systemctl daemon-reload; systemctl restart weir-gate",
        ),
    ] {
        machine.write("/etc/weir/edge.toml", &secrets::requests_file(80, value))?;
        machine.run(&format!(
            r#"sed '1i secrets = "{directory}"' plain.toml >/etc/weir/gate.toml"#
        ))?;
        for command in [action, "systemctl reload weir-gate"] {
            machine.run(command)?;
            machine.until("curl -sS 127.0.0.1", &format!("accepted {value}"))?;
        }
    }
    machine
        .run(&format!("rm -r {DROP_INS} /etc/weir/secrets"))
        .map(drop)
}

/// Checks that only the group of applications can call a gate on one host, also after a reload and a stop.
fn serves_applications(machine: &mut Terminal) -> Result<()> {
    const CALL: &str = r#"curl -fsS --max-time 60 --unix-socket /run/weir-gate/http.sock --json '{"action":"send-sms","phone":"1"}' http://localhost/v1/take"#;
    let call_as = |group| format!("setpriv --reuid 65534 --regid {group} --clear-groups {CALL}");
    machine.run_all(&[
        "cp plain.toml /etc/weir/gate.toml",
        // Midnight must not renew the limit during the test.
        r#"sed 's|^quota.*|rate = "1 requests/h"\nburst = "5 requests"|' /usr/share/doc/weir/examples/edge.toml >/etc/weir/edge.toml"#,
        "systemctl daemon-reload",
    ])?;
    UNITS.follow("Decisions for applications", machine)?;
    machine.fails(&call_as("weir-ratelimit"), "curl: (7)")?;
    let call = call_as("weir-api");
    for (action, remaining) in [("is-active", 4), ("reload", 3), ("stop", 2)] {
        machine.run(&format!("systemctl {action} weir-gate"))?;
        machine.run(&format!(r#"{call} | grep '"remaining":{remaining},'"#))?;
    }
    Ok(())
}

/// Checks that the unit which frees the lock `reboot` can do so from within its sandbox.
fn unlock_after_boot(machine: &mut Terminal) -> Result<()> {
    machine.run_all(&[
        "weir lock reboot --keep -- true",
        "weir locks | grep reboot",
        "systemctl enable --now weir-unlock-reboot",
    ])?;
    machine
        .until("systemctl show -P SubState weir-unlock-reboot", "exited")
        .map(drop)
}

/// Purges the package, and checks that no program, link or state stays.
fn purge(machines: &mut [Terminal]) -> Result<()> {
    UNITS.follow_on("Removal", machines)?;
    machines.iter_mut().try_for_each(|machine| {
        machine.run_all(&[
            "! ip link show eth0 | grep xdp",
            "! grep -sx 'weir.*' /proc/*/comm",
            "! find /etc/systemd /var/lib -maxdepth 3 -name 'weir*' | grep .",
        ])
    })
}
