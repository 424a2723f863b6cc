//! Command lines and lists that are refused without a daemon.

use std::fs;

use crate::requests::support::weir_in;

#[test]
fn wrong_usage_names_its_cause() {
    let directory = tempfile::tempdir().unwrap();
    let long = format!("ban 192.0.2.7 --for 1h --reason {}", "é".repeat(33));
    for (words, expected) in [
        ("ban 192.0.2.7", "--for <DURATION>"),
        ("ban --for 1h", "PREFIX"),
        ("unban", "PREFIX"),
        ("ban 192.0.2.7 --for 999ms", "expected 1s to 365day"),
        ("ban 192.0.2.7 --for 366day", "expected 1s to 365day"),
        ("ban 192.0.2.7 --for -2s", "expected 1s to 365day"),
        ("ban 192.0.2.7 --for 600", "write \"600s\""),
        ("ban 192.0.2.7/24 --for 1h", "did you mean \"192.0.2.0/24\""),
        ("ban 10.0.0.0/15 --for 1h", "expected /16 or longer"),
        ("unban 2001:db8::/31", "expected /32 or longer"),
        ("ban 192.0.2.7:80 --for 1h", "a ban covers all ports"),
        ("ban 192.0.2.7,192.0.2.8 --for 1h", "an argument of its own"),
        ("unban all", "write it like \"192.0.2.0/24\""),
        ("ban - --for 1h", "`--file -`"),
        ("ban 192.0.2.7 --for 1h --origin=", "expected a name"),
        ("unban 192.0.2.7 --origin a\tb", "control character"),
        (&long, "66 bytes"),
        ("ban --crowdsec --for 1h", "cannot be used with"),
        ("ban --crowdsec 192.0.2.7", "cannot be used with"),
    ] {
        weir_in(directory.path(), words).expect(2, &[expected]);
    }
}

#[test]
fn unusable_lists_are_refused_before_the_daemon_is_asked() {
    let directory = tempfile::tempdir().unwrap();
    let address = |number: u32| format!("{}\n", std::net::Ipv4Addr::from_bits(number));
    let too_long: String = (0..=131_072).map(address).collect();
    for (list, expected) in [
        (&*too_long, "131073 different prefixes"),
        ("<!DOCTYPE html>\n<html>404</html>\n", "list:1"),
        ("192.0.2.1..192.0.2.254\n", "write a range as FIRST-LAST"),
        ("\n", "list: the list is empty"),
        ("192.0.2.7\nnonsense\n", "list:2: error: \"nonsense\""),
    ] {
        fs::write(directory.path().join("list"), list).unwrap();
        for command in ["ban --for 1h", "unban"] {
            weir_in(directory.path(), &format!("{command} --file list")).fails_with(expected);
        }
    }
    weir_in(directory.path(), "unban --file absent").fails_with("absent: No such file");
}
