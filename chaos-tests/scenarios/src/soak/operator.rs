//! The commands of one round of the soak. Each uses a name that the fleet has never seen.

use std::{fs, net::Ipv4Addr};

use anyhow::{Error, Result};

use crate::{
    fleet::{Fleet, plan::LIMITED_PORT},
    traffic::requests_file,
};

/// The rounds for which an API key exists.
const KEY_ROUNDS: u64 = 20;
/// The bans of a round. They reach every shard of the table within minutes.
const BANS: u32 = 32;
/// The first banned address, in a range that is reserved.
const FIRST_BANNED: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 0);
/// The customers that get an override in turn.
const OVERRIDDEN: u64 = 20;

/// Returns the limits file of a round. The leader reaches its bound of former limits every 65 rounds.
pub(super) fn limits_file(round: u64) -> String {
    format!(
        "version = 2\n\n[fleet]\nmax_members = 4\n\n\
         [[limit]]\nname = \"flood\"\nproto = \"udp\"\nports = [{LIMITED_PORT}]\nrate = \"300 packets/s\"\non_expiry = \"keep\"\n\n\
         [[limit]]\nname = \"sources-{round}\"\nproto = \"udp\"\nports = [{LIMITED_PORT}]\nper = {{ source_v4 = 32 }}\nrate = \"200 packets/s\"\n\n\
         [[limit]]\nname = \"port-{round}\"\nproto = \"udp\"\nports = [6000]\nrate = \"1000 packets/s\"\n"
    )
}

/// Returns the requests file of a round. Windows of a minute bound the counters.
fn requests_of(service: Ipv4Addr, round: u64) -> String {
    let base = requests_file(service, 1_000)
        .replace("monthly", "all")
        .replace("requests/month", "requests/min");
    format!(
        "{base}\n[[auth]]\nname = \"partners\"\napi_keys = {{}}\n\n\
         [[route]]\nname = \"route-{round}\"\npath = \"/route-{round}\"\nservice = \"counter\"\nauth = [\"partners\"]\n\n\
         [[limit]]\nname = \"limit-{round}\"\nper = [\"customer\"]\nquota = \"500 requests/min\"\n"
    )
}

/// Runs the commands of a round through a host, and returns their errors.
pub(super) fn change_everything(fleet: &Fleet, host: usize, round: u64) -> Vec<Error> {
    let weir = |line: String| {
        fleet
            .operator
            .run(host, &Vec::from_iter(line.split(' ')))
            .map(drop)
    };
    let with_file = |command: &str, name: &str, text: String| -> Result<()> {
        let path = fleet.limits_file().with_file_name(name);
        fs::write(&path, text)?;
        weir(format!("{command} {}", path.display()))
    };
    let first = FIRST_BANNED.to_bits() + round as u32 * BANS;
    let banned = String::from_iter(
        (first..first + BANS).map(|bits| format!("{}\n", Ipv4Addr::from_bits(bits))),
    );
    let results = [
        with_file("apply", "limits.toml", limits_file(round)),
        with_file(
            "apply",
            "requests.toml",
            requests_of(fleet.plan.clients[0].v4(), round),
        ),
        weir(format!("key add partners customer-{round}")),
        match round.checked_sub(KEY_ROUNDS) {
            Some(old @ 1..) => weir(format!("key revoke partners customer-{old}")),
            _ => Ok(()),
        },
        weir(format!(
            "customer set partners/overridden-{} --suspend --for 1min",
            round % OVERRIDDEN
        )),
        with_file("ban --for 1min --file", "bans.txt", banned),
        weir(format!("lock job-{round} --once run-{round} -- true")),
    ];
    results.into_iter().filter_map(Result::err).collect()
}
