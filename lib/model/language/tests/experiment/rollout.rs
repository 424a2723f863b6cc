//! `weir apply --to`.

use std::time::Duration;

use weir_language::{
    Scope,
    experiment::{Comparability, Documents, edited_requests, rollout},
    requests,
};
use weir_model::{
    experiment::{Experiment, Phase, Unit},
    requests::changes,
};

use super::fleet::{LIMITS, REQUESTS, documents, sources, start};

fn to(slots: u16, text: &str) -> Result<Experiment, String> {
    rollout(text, &documents(), slots, Duration::from_secs(86_400))
}

#[test]
fn a_larger_share_only_moves_sources_into_the_new_arm() {
    let text = LIMITS.replace("60 packets", "20 packets");
    let mut records = Vec::new();
    let [tenth, again, half] = [1000, 1000, 5000]
        .map(|slots| start(&mut records, to(slots, &text).unwrap(), true).unwrap());
    assert_eq!(
        (&*tenth.experiment.name, tenth.phase),
        ("limits-1", Phase::Running)
    );
    assert_eq!(tenth.assignment.arms, [1000..10_000, 0..1000]);
    assert_eq!(tenth, again);
    assert_ne!(tenth.id, half.id);
    for source in sources() {
        let [before, after] =
            [&tenth, &half].map(|one| one.assignment.assign_address(source).unwrap().arm);
        assert!(before <= after);
    }
    assert_eq!(records, [half]);
    let other = to(1000, &LIMITS.replace("60 packets", "30 packets")).unwrap();
    assert!(
        start(&mut records, other, true)
            .unwrap_err()
            .contains("limits-1 already changes")
    );
}

#[test]
fn the_new_arm_is_the_new_file() {
    let limits = format!(
        "{LIMITS}[[limit]]\nname = \"new\"\nper = {{}}\nproto = \"tcp\"\nrate = \"5 Connections / s\"\n"
    );
    let stored = Scope::Fleet.draft(&limits).document;
    let experiment = to(1000, &limits).unwrap();
    assert_eq!(
        Documents::new(&stored, REQUESTS).standing(&experiment),
        Comparability::Adopted(1)
    );

    let text = REQUESTS
        .replace("login-v2", "login-v3")
        .replace("service = \"login\"", "service = \"login-v3\"");
    let experiment = to(1000, &text).unwrap();
    let wanted = requests::parse(&text, requests::Scope::Fleet).unwrap();
    assert_eq!(
        changes(
            &edited_requests(REQUESTS, &experiment.arms[1]).unwrap(),
            &wanted
        ),
        []
    );
    assert_eq!(experiment.unit, Unit::Source);
    assert_eq!(
        to(1000, &REQUESTS.replace("\"10 req", "\"20 req"))
            .unwrap()
            .unit,
        Unit::Key
    );
}

#[test]
fn changes_for_all_users_are_refused() {
    for (text, old, new, expected) in [
        (LIMITS, "# a comment", "", "changes nothing"),
        (LIMITS, "1M", "2M", "\"all\" is an aggregate limit"),
        (LIMITS, "1M", "2M", "It needs turns"),
        (
            LIMITS,
            "max_members = 8",
            "max_members = 9",
            "[fleet] applies to all sources",
        ),
        (
            LIMITS,
            "[fleet]",
            "[bans]\nexcept = [\"192.0.2.0/24\"]\n[fleet]",
            "[bans] applies to all sources",
        ),
        (
            REQUESTS,
            "1000 req",
            "2000 req",
            "\"site\" is an aggregate limit",
        ),
        (
            REQUESTS,
            "/login",
            "/enter",
            "route \"login\" would apply to all users",
        ),
        (
            REQUESTS,
            "192.0.2.1",
            "192.0.2.9",
            "service \"login\" would apply to all users",
        ),
        (
            REQUESTS,
            "[\"customer\"]",
            "[\"address\"]\ndrop_for = \"1min\"",
            "`drop_for`",
        ),
        (
            REQUESTS,
            "[\"customer\"]",
            "[\"address\"]",
            "\"customer\" counts by customer",
        ),
        (REQUESTS, "5s", "6s", "[defaults] applies to all users"),
    ] {
        let refused = to(1000, &text.replace(old, new)).unwrap_err();
        assert!(refused.contains(expected), "{new}: {refused}");
    }
}

#[test]
fn a_key_with_many_addresses_stays_in_one_arm() {
    for (lines, unit) in [
        ("per = 'address'", Unit::Source),
        ("per = 'address'\nprefix.v4 = 24", Unit::Key),
        ("per = 'cookie:id'", Unit::Key),
    ] {
        let text = format!("{REQUESTS}\n[[limit]]\nname = 'new'\nrate = '50 requests/s'\n{lines}");
        assert_eq!(to(1000, &text).unwrap().unit, unit, "{lines}");
    }
}
