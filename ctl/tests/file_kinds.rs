//! Every kind of file: its check, its largest size, and the commands that do not take it.

use std::{fs, process::Command};

use tempfile::TempDir;
use weir_language::FileKind;
use weir_testkit::{Ran, program};

use crate::requests::support::weir_in;

/// Valid files, each with a part of its advice. A `7` stands where an `x` is an error.
const FILES: [(FileKind, &str, &str); 9] = [
    (
        FileKind::Regions,
        "version = 1\nsource = 'a'\n[[region]]\nname = 'a'\nportion = '70%'\nnodes = 'a:1'\n[[region]]\nname = 'b'\nportion = '30%'\nnodes = 'b:1'\n",
        "`weir apply FILE` in each",
    ),
    (
        FileKind::Packets,
        "version = 2\n[[limit]]\nname = 'a'\nproto = 'udp'\nrate = '7k packets/s'\n",
        "`weir ",
    ),
    (
        FileKind::Requests,
        "version = 2\n[[route]]\nname = 'a'\npath = '/'\nrespond.status = 207\n",
        "`weir ",
    ),
    (
        FileKind::Node,
        "fleet = 'edge'\ninterfaces = []\ninsecure = true\nnode = { name = 'a', id = '00000000-0000-0000-0000-000000000007' }\nzookeeper.servers = '127.0.0.1:2181'\ngrpc.listen = '127.0.0.1:9946'\n",
        "`weir-node --config",
    ),
    (
        FileKind::Gate,
        "workers = 7\n[http]\nlisten = '[::1]:8080'\n",
        "`weir-gate --config",
    ),
    (
        FileKind::Descriptors,
        "domain: edge\ndescriptors:\n- key: a\n  rate_limit: { unit: second, requests_per_unit: 7 }\n",
        "`ratelimit`",
    ),
    (
        FileKind::PrefixList,
        "192.0.2.0/24\n198.51.100.7\n",
        "`weir ban --file",
    ),
    (
        FileKind::Overrides,
        r#"{"customer": "partners/acme", "limit": "a", "rate": "7 requests/s"}"#,
        "`weir customer",
    ),
    (
        FileKind::Experiment,
        "version = 2\n[experiment]\nname = 'a'\nunit = 'cookie:uid'\nlength = '7d'\n[[arm]]\nname = 'a'\n[[arm]]\nname = 'b'\nflag.f = true\n[[metric]]\nname = 'buy'\n[decide]\nmetric = 'buy'\nleast = '2%'\n",
        "`weir experiment start",
    ),
];

/// Writes each file under the name of its kind.
fn files() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (kind, text, _) in FILES {
        fs::write(directory.path().join(kind.name()), text).unwrap();
    }
    directory
}

#[test]
fn check_takes_every_kind_from_a_file_or_a_pipe() {
    let directory = files();
    for (kind, text, _) in FILES {
        let name = kind.name();
        let printed = weir_in(directory.path(), &format!("check {name}")).text();
        assert!(printed.ends_with(&format!("\n{name}: ok\n")), "{printed}");
        let mut weir = Command::new(program("weir"));
        weir.args(["check", "--json", "-"]);
        let line = text.lines().position(|line| line.contains('7')).unwrap() + 1;
        let document = if kind == FileKind::Packets {
            "\"limits\":[]".to_owned()
        } else {
            format!("\"document\":\"{name}\"")
        };
        Ran::with_input(weir, &text.replacen('7', "x", 1)).expect(
            1,
            &["\"ok\":false", &document, &format!("\"line\":{line},")],
        );
    }
}

#[test]
fn the_name_decides_if_the_content_shows_no_kind() {
    let directory = files();
    for (name, text, code, expected) in [
        ("a.keys", "", 0, "API keys with 0 entries"),
        ("a.txt", "# none", 0, "a prefix list with 0 entries"),
        ("b.txt", "version = 2", 0, "no [[limit]]"),
        ("a.yaml", "domian: edge", 1, "domain"),
        ("requests.customers", "# acme", 1, "JSON has no comments"),
    ] {
        fs::write(directory.path().join(name), text).unwrap();
        weir_in(directory.path(), &format!("check {name}")).expect(code, &[expected]);
    }
    weir_in(directory.path(), "check requests").expect(
        0,
        &["would not start, since it cannot use requests.customers"],
    );
}

#[test]
fn check_names_a_program_that_is_not_installed() {
    let directory = files();
    // A copy that this process writes could be open in a child of another test, and then cannot be run.
    Ran::of(
        Command::new("cp")
            .arg(program("weir"))
            .arg(directory.path()),
    )
    .text();
    let mut alone = Command::new(directory.path().join("weir"));
    Ran::of(
        alone
            .args(["check", "node"])
            .current_dir(&directory)
            .env("PATH", ""),
    )
    .expect(
        1,
        &[
            "a node file, which `weir-node --check --config FILE` checks",
            "install it",
        ],
    );
}

#[test]
fn a_command_names_the_kind_of_a_wrong_file_and_its_command() {
    let directory = files();
    for (command, code, taken) in [
        ("apply", 1, "packets requests regions"),
        ("apply --to 10%", 1, "packets requests regions"),
        ("diff", 1, "packets requests regions"),
        ("replay", 1, "packets requests"),
        ("experiment start", 1, "experiment"),
        ("experiment plan", 1, "experiment"),
        ("check experiment --requests", 1, "requests"),
        ("key list --file", 1, "requests"),
        ("customer list --file", 1, "requests"),
        ("ban --for 1h --file", 1, "list"),
        ("restore", 1, ""),
        ("usage", 1, ""),
        ("replay requests --log", 1, ""),
        ("experiment plan experiment --log", 1, ""),
        ("gate", 2, "requests"),
        ("gate requests --config", 2, "gate"),
        ("run --dry-run --iface lo", 2, "packets"),
    ] {
        for (kind, _, advice) in FILES
            .iter()
            .filter(|(kind, ..)| !taken.contains(kind.name()))
        {
            weir_in(directory.path(), &format!("{command} {}", kind.name())).expect(
                code,
                &[&format!("this is {}, expected", kind.title()), advice],
            );
        }
    }
    for (name, option, code) in [
        ("weir-node", "--config", 2),
        ("ratelimit", "-config_dir", 1),
    ] {
        Ran::of(
            Command::new(program(name))
                .args([option, "requests"])
                .current_dir(&directory),
        )
        .expect(code, &["this is a requests file, expected"]);
    }
}

#[test]
fn request_limits_alone_are_valid_but_do_not_replace_the_routes_of_a_fleet() {
    let directory = files();
    fs::write(
        directory.path().join("a"),
        "version = 2\n[[limit]]\nname = 'a'\nrate = '9 requests/s'",
    )
    .unwrap();
    weir_in(directory.path(), "check a").expect(0, &["no [[route]]", "a: ok"]);
    weir_in(directory.path(), "apply a").expect(
        1,
        &["every request would get 404; add one, or count packets"],
    );
}

#[test]
fn a_file_above_its_largest_size_is_not_parsed() {
    let directory = files();
    for (kind, text, _) in FILES {
        let name = kind.name();
        let path = directory.path().join(name);
        fs::write(&path, text.to_owned() + &"\n".repeat(FileKind::START_BYTES)).unwrap();
        fs::File::options()
            .write(true)
            .open(path)
            .unwrap()
            .set_len(kind.max_bytes() + 1)
            .unwrap();
        let size = format!("larger than {} bytes", kind.max_bytes());
        weir_in(directory.path(), &format!("check {name}")).expect(2, &[&size, kind.title()]);
        let (daemon, options) = match kind {
            FileKind::Packets => ("weir-node", "run --dry-run --limits"),
            FileKind::Node => ("weir-node", "--check --config"),
            FileKind::Requests => ("weir-gate", "--check --requests"),
            FileKind::Gate => ("weir-gate", "--check --config"),
            _ => continue,
        };
        Ran::of(
            Command::new(program(daemon))
                .args(options.split(' '))
                .arg(name)
                .current_dir(&directory),
        )
        .expect(1, &[&size]);
    }
}

#[test]
fn each_schema_is_that_of_its_kind() {
    let directory = files();
    for (kind, key) in [
        ("requests", "route"),
        ("packets", "bans"),
        ("gate", "https"),
        ("node", "zookeeper"),
    ] {
        let schema = weir_in(directory.path(), &format!("schema {kind} --json")).json();
        assert!(schema["properties"][key].is_object(), "{kind}");
        assert_eq!(
            weir_in(directory.path(), &format!("schema {kind}"))
                .text()
                .parse::<serde_json::Value>()
                .unwrap(),
            schema
        );
    }
}

#[test]
fn a_plan_with_extreme_numbers_stays_readable() {
    let directory = files();
    for (options, code, expected) in [
        ("--users 1e300", 0, "with 1.0e300 new users"),
        ("--users 0.0001", 1, "fewer than 1 new users"),
        ("--users 5000 --baseline 0.000001%", 0, "is below 0.01 %"),
        ("--users 5000 --baseline 99.99999%", 0, "is above 99.99 %"),
    ] {
        weir_in(
            directory.path(),
            &format!("experiment plan experiment {options}"),
        )
        .expect(code, &[expected]);
    }
}
