//! The spellings of files and of dates.

use jiff::{
    Timestamp,
    tz::{Offset, TimeZone},
};

use super::{Columns, Sheet, time::unix_ms};

const COLUMNS: Columns = Columns {
    required: &["customer", "key"],
    optional: &["expires"],
    aliases: &[("api_key", "key")],
    end: "expires",
    further: |_| None,
    remedies: &[],
};
const SECRET: &str = "s3cr3t";

fn parse(text: &str) -> anyhow::Result<Sheet<[String; 2]>> {
    Sheet::parse(text, &COLUMNS, |row| {
        row.end_ms("expires")?;
        Ok(vec![
            [row.intact("customer")?, row.intact("key")?].map(str::to_owned),
        ])
    })
}

fn messages(text: &str) -> String {
    parse(text).map_or_else(
        |error| error.to_string(),
        |sheet| format!("{:?}", sheet.report),
    )
}

#[test]
fn every_layout_gives_the_same_cells_and_their_lines() {
    for seed in 0..2_000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut pick = |all: &[&'static str]| all[random.usize(..all.len())];
        let separator = pick(&[",", ";", "\t", "|", ", ", " ; "]);
        let is_json = seed % 4 == 0;
        let mut text = pick(&["", "\u{feff}"]).to_owned();
        if !is_json {
            text += pick(&["", "Customer\n\n", "sep=;\n", "# 5\" disks, all\n"]);
            text += &[pick(&["key", "\"API Key\""]), "Notes", "Customer \n"].join(separator);
        }
        let mut expected = (Vec::new(), Vec::new());
        for _ in 0..4 {
            text += pick(&["", "\n", " \n\n"]);
            let cells = [(); 2].map(|()| {
                format!(
                    "#{}ü",
                    [(); 3]
                        .map(|()| pick(&["a", ",", ";", "\"", "\n", " ", "\u{3000}"]))
                        .concat()
                )
            });
            expected.1.push(text.matches('\n').count() as u32 + 1);
            let [customer, key] = cells
                .each_ref()
                .map(|cell| format!("\"{}\"", cell.replace('"', "\"\"")));
            text += &match is_json {
                true => format!(
                    "{}\n",
                    serde_json::json!({ "customer": cells[0], "key": cells[1] })
                ),
                false => [&key, "a\"b", &customer, "\n"].join(separator),
            };
            expected.0.push(cells);
        }
        let sheet = parse(&text.replace('\n', pick(&["\n", "\r\n", "\r"])));
        assert_eq!(
            sheet.map(|sheet| (sheet.entries, sheet.lines)).ok(),
            Some(expected),
            "seed {seed}"
        );
    }
}

#[test]
fn no_text_causes_a_panic_or_a_message_with_a_cell() {
    let pieces = [
        SECRET,
        SECRET,
        ",",
        ",",
        "\n",
        "\"",
        ":",
        "{",
        "}",
        "[",
        " ",
        "ü",
        "key",
        "2031-01-01",
        "T",
    ];
    for seed in 0..10_000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let start = random.choice([
            "",
            "customer,key,",
            "expires,key,customer\n",
            "{\"key\":",
            "{\"",
        ]);
        let text = String::from_iter(
            start
                .into_iter()
                .chain((0..seed % 16).filter_map(|_| random.choice(pieces))),
        );
        assert!(!messages(&text).contains(SECRET), "seed {seed}");
    }
}

#[test]
fn mistakes_are_named() {
    for (text, expected) in [
        ("\n", "is empty"),
        ("a,b", "expected a header"),
        ("customer,expires", "no column `key`"),
        ("customer,key,api-key", "two columns"),
        ("customer,key,valid until", "name it `expires`"),
        ("customer,key\n\na,", "3, \"the row has no `key`"),
        ("customer,key,\na,b,c", "more cells"),
        ("customer;key\na;1,23457E+19", "rounded"),
        (
            "customer,key,expires\na,b,1.93152E+12",
            "`expires` was rounded",
        ),
        ("customer,key\na,#N/A", "formula"),
        (
            "customer,key,note\na,b,\"c\nd,e,\"f\"",
            "line 2: a cell begins",
        ),
        ("a,b\ncustomer,key\nd,e", "line 1 may be a row"),
        (
            "{\"customer\":1,\"key\":123456789012345678901234}",
            "quotation marks",
        ),
        ("[\n{}]", "converts a list"),
    ] {
        assert!(
            messages(text).contains(expected),
            "{text}: {}",
            messages(text)
        );
    }
}

#[test]
fn a_time_is_read_exactly_or_called_ambiguous() {
    for seed in 0..1_000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let ms = random.u64(20_000_000..60_000_000) * 60_000;
        let time = Timestamp::from_millisecond(ms as i64).unwrap();
        let offset = Offset::from_seconds(random.i32(-20..20) * 1_800).unwrap();
        for (clock, offset, expected) in [
            ("", Offset::UTC, ms - ms % 86_400_000),
            (" %-H:%M", Offset::UTC, ms),
            (" %-I:%M:%S %p", Offset::UTC, ms),
            ("T%T.000Z", Offset::UTC, ms),
            ("T%T%:z", offset, ms),
            (" %T %z", offset, ms),
        ] {
            let local = time.to_zoned_datetime(TimeZone::fixed(offset));
            let day = random
                .choice([
                    "%F",
                    "%Y/%m/%d",
                    "%d.%m.%Y",
                    "%d/%m/%Y",
                    "%-m/%-d/%Y",
                    "%-d %b %Y",
                    "%B %-d, %Y",
                ])
                .unwrap();
            let is_ambiguous =
                day.ends_with("/%Y") && local.day() <= 12 && local.day() != local.month();
            let text = local.strftime(&format!("{day}{clock}")).to_string();
            assert_eq!(
                unix_ms(&text).ok(),
                (!is_ambiguous).then_some(expected),
                "seed {seed}: {text}"
            );
        }
        assert_eq!(
            [ms, ms / 1_000].map(|number| unix_ms(&number.to_string())),
            [Ok(ms); 2]
        );
    }
    for text in [
        "47923",
        "0",
        "17.03.31",
        "2031-02-30",
        "2031-03-17 12:00 CET",
    ] {
        assert!(unix_ms(text).is_err(), "{text}");
    }
    assert!(unix_ms("9999-12-31 23:59:59").is_ok());
}
