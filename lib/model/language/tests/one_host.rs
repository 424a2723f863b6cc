//! Tests of the defaults of a limits file on a single host.

use weir_language::Scope;
use weir_model::Limit;

/// Returns the limit of a file with these further lines, in a fleet and on a single host.
fn limits(fleet: &str, more: &str) -> [Limit; 2] {
    let text = format!(
        "version = 1\n{fleet}[[limit]]\nname = \"all\"\nrate = \"1000 packets/s\"\nburst = \"1k packets\"\n{more}"
    );
    [Scope::Fleet, Scope::OneHost].map(|scope| scope.parse(&text).unwrap().limits[0].clone())
}

#[test]
fn a_single_host_reserves_the_whole_limit_by_default() {
    for fleet in ["", "[fleet]\nmax_members = 4096\n"] {
        let [shared, whole] = limits(fleet, "");
        assert!(shared.floor.rate.0 < shared.budget.rate.0 / 50);
        assert_eq!(whole.floor, whole.budget, "{fleet:?}");
        assert_eq!(whole.revision, shared.revision, "its bucket is kept");
    }
    for more in ["floor = \"1%\"\n", "on_expiry = \"floor\"\n"] {
        let [_, limit] = limits("", more);
        assert!(limit.floor.rate.0 < limit.budget.rate.0 / 40, "{more:?}");
    }
}

#[test]
fn a_strict_key_has_the_whole_limit_on_a_single_host() {
    let keyed = "per = {}\npromise = \"strict\"\n";
    let [shared, whole] = limits("", keyed);
    assert!(shared.floor.rate.0 < shared.budget.rate.0 / 100);
    assert_eq!(whole.floor, whole.budget);
    let [_, written] = limits("[fleet]\nmax_members = 10\n", keyed);
    assert_eq!(written.floor.rate.0, written.budget.rate.0 / 20);
}
