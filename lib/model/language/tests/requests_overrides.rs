//! Overrides: their checks, their meaning, and their stored form.

use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use weir_language::{
    Diagnostic, json_lines,
    requests::{Catalog, Edit},
};
use weir_model::requests::{Allowance, Misfit, Override, Setting, Terms};

use crate::requests_file::valid;

const FILE: &str = "version = 2
auth = [{ name = 'partners', api_keys = {} }]
service = [{ name = 'api', endpoints = 'http://192.0.2.1:80' }]
route = [{ name = 'all', path = '/', service = 'api', auth = 'partners', cost = 5 }]
limit = [
  { name = 'speed', per = 'customer', rate = '20 requests/s', burst = '40 requests', plans.gold = '50 requests/s' },
  { name = 'exports', per = 'customer', quota = '100 requests/month', plans.trial = '10 requests/day' },
  { name = 'tokens', per = 'customer', quota = '1M tokens/month', cost = 'model-tokens' },
  { name = 'slots', per = ['customer', 'route'], concurrent = '3 requests' },
  { name = 'total', rate = '900 requests/s' },
]";

fn of(customer: &str, setting: Setting) -> Override {
    Override {
        customer: customer.into(),
        setting,
        author: "".into(),
        reason: "".into(),
        ends_at_ms: None,
    }
}

/// Sets a limit of a customer that has the `stored` overrides, among `count` in all.
fn set_among(
    customer: &str,
    limit: &str,
    stored: &[Override],
    count: usize,
) -> Result<(Override, Vec<String>), Diagnostic> {
    let requests = valid(FILE);
    let catalog = Catalog::new(&requests);
    let stored = |_: &str| stored.to_vec();
    let mut edit = Edit::new(&catalog, &stored, 0);
    let (name, numbers) = limit.split_once('=').unwrap();
    let new = of(customer, edit.read_limit(name, numbers)?);
    edit.set(new.clone())?;
    Ok((new, edit.finish(count, [].iter())?))
}

fn set(limit: &str) -> Override {
    set_among("partners/acme", limit, &[], 0).unwrap().0
}

#[test]
fn mistakes_are_named() {
    #[rustfmt::skip]
    let cases = [
        ("partnerz/acme", "speed=unlimited", "did you mean \"partners\"?"),
        ("acme", "speed=unlimited", "did you mean \"partners/acme\"?"),
        ("partners/a,b", "speed=unlimited", "not a customer's name"),
        ("partners/", "speed=unlimited", "not a customer's name"),
        ("partners/acme", "export=unlimited", "did you mean \"exports\"?"),
        ("partners/acme", "total=unlimited", "lacks \"customer\""),
        ("partners/acme", "speed=9 requests/month", "own `rate`, which is \"20 requests/s\""),
        ("partners/acme", "slots=9 requests/s", "requests in flight"),
        ("partners/acme", "exports=9 requests", "has no period"),
        ("partners/acme", "exports=9 tokens/month", "another unit"),
        ("partners/acme", "tokens=9 requests/month", "another unit"),
        ("partners/acme", "exports=9 requests/h", "would begin a new counter"),
        ("partners/acme", "exports=4 requests/month", "a request takes up to 5"),
        ("partners/acme", "speed=2 requests/s", "at most 4 at once"),
    ];
    for (customer, limit, expected) in cases {
        let error = set_among(customer, limit, &[], 0).unwrap_err().to_string();
        assert!(error.contains(expected), "{customer} {limit}: {error}");
    }
}

#[test]
fn the_bounds_allow_a_replacement_but_no_addition() {
    let Setting::Limit(_, numbers) = set("speed=unlimited").setting else {
        panic!("it sets a limit")
    };
    let own = |name: String| of("partners/acme", Setting::Limit(name.into(), numbers));
    let full = Vec::from_iter(
        ["speed".to_owned()]
            .into_iter()
            .chain((1..32).map(|number| format!("old-{number}")))
            .map(own),
    );
    for (stored, count, bound) in [
        (&full[..], 32, "more than 32"),
        (&full[..1], Override::MAX_COUNT, "more than 100000"),
    ] {
        set_among("partners/acme", "speed=9 requests/s", stored, count).unwrap();
        let error =
            set_among("partners/acme", "exports=0 requests/month", stored, count).unwrap_err();
        assert!(error.message.contains(bound), "{error}");
    }
}

#[test]
fn another_period_than_the_present_one_causes_a_warning() {
    let trial = [of("partners/acme", Setting::Plan("trial".into()))];
    for (stored, period, warnings) in [
        (&[][..], "month", 0),
        (&[], "day", 1),
        (&trial, "month", 1),
        (&trial, "day", 0),
    ] {
        let (_, found) = set_among(
            "partners/acme",
            &format!("exports=50 requests/{period}"),
            stored,
            0,
        )
        .unwrap();
        assert_eq!(found.len(), warnings, "{stored:?} {period}");
    }
}

#[test]
fn an_override_precedes_the_plan_until_it_ends_or_no_longer_fits() {
    let overrides = &[Override {
        ends_at_ms: Some(10),
        ..set("speed=300 requests/s")
    }];
    for (old, new, now_ms, burst, misfit) in [
        ("", "", 9, 600, None),
        ("", "", 10, 100, None),
        (
            "0 requests/s",
            "0 requests/min",
            9,
            100,
            Some(Misfit::Period),
        ),
        ("'speed'", "'pace'", 9, 100, Some(Misfit::Limit)),
        (
            "'customer', rate",
            "'user', rate",
            9,
            100,
            Some(Misfit::Per),
        ),
        (
            "rate = '20 requests/s', burst = '40 requests'",
            "quota = '20 requests/s'",
            9,
            50,
            Some(Misfit::Kind),
        ),
    ] {
        let requests = valid(&FILE.replace(old, new));
        let found = Terms { overrides, now_ms }.allowance(&requests.limits[0], Some("gold"));
        assert_eq!(found.map(Allowance::capacity), Some(burst), "{new}");
        assert_eq!(Catalog::new(&requests).misfit(&overrides[0]), misfit);
    }
}

#[test]
fn shards_are_stable_and_fill_evenly() {
    assert_eq!(Override::shard_of(b"partners/acme"), 16);
    let mut sizes = [0; 256];
    for number in 0..Override::MAX_COUNT {
        sizes[usize::from(Override::shard_of(format!("partners/{number}").as_bytes()))] += 1;
    }
    assert!(
        sizes.iter().all(|size| (300..480).contains(size)),
        "{sizes:?}"
    );
}

#[test]
fn a_wrong_record_is_named_with_its_line() {
    for fields in [
        r#""limit":"a""#,
        r#""month_starts":0"#,
        r#""month_starts":257"#,
        r#""month_starts":1,"plan":"a""#,
        r#""plan":"a","suspended":true"#,
        r#""limit":"a","rate":"fast""#,
        r#""plan":"a","ends":5"#,
    ] {
        let text =
            format!("{{\"customer\":\"a\",\"plan\":\"b\"}}\n{{\"customer\":\"a\",{fields}}}\n");
        let error = json_lines::parse::<Override>(&text)
            .unwrap_err()
            .to_string();
        assert!(error.contains("line 2"), "{error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn each_override_is_read_as_it_was_written(
        kind in select(&["rate", "quota", "concurrent"][..]),
        amount in "[1-9][0-9]{0,2}(\\.5)?[kM]? (requests|tokens)",
        period in select(&["", "/s", "/100ms", "/90s", "/15min", "/week", "/31day", "/month"][..]),
        text in ".*",
        ends_at_ms: Option<u64>,
        day in Setting::DAYS,
    ) {
        let line = format!(r#"{{"customer":"a","limit":"b","{kind}":"{amount}{period}"}}"#);
        let parsed = json_lines::parse::<Override>(&line).unwrap_or_default();
        let settings = parsed.into_iter().map(|one| one.setting);
        let settings = settings.chain([Setting::Suspension, Setting::MonthStarts(day), Setting::Plan(text.as_str().into())]);
        let all = Vec::from_iter(settings.map(|setting| Override {
            reason: text.as_str().into(),
            ends_at_ms,
            ..of(&text, setting)
        }));
        let lines = json_lines::format(&all);
        let stored = lines.lines().map(|line| serde_json::from_str::<Override>(line).unwrap());
        prop_assert_eq!(&Vec::from_iter(stored), &all);
        prop_assert_eq!(json_lines::parse::<Override>(&lines).unwrap(), all);
    }

    #[test]
    fn stored_numbers_have_the_same_meaning_as_in_a_file(
        amount in "(0|[1-9][0-9]{0,10})[kM]? (requests|tokens)",
        period in "(/month|/3[12]day|/74[45]h|/(0|[1-9][0-9]{0,7})?(s|min|h|day))?",
    ) {
        for kind in ["rate", "quota", "concurrent"] {
            let line = format!(r#"{{"customer":"a","limit":"b","{kind}":"{amount}{period}"}}"#);
            let stored = serde_json::from_str::<Override>(&line).map(|one| vec![one]);
            prop_assert_eq!(stored.ok(), json_lines::parse(&line).ok(), "{}", line);
        }
    }
}
