//! `weir usage`.

use std::fs;

use serde_json::json;

use super::support::weir_in;

fn line(id: u64, day: &str, customer: &str) -> String {
    let data = json!({"route": "chat", "plan": "gold", "requests": 41, "failed": 1, "refused": 3, "cost": 41, "tokens": 52_210, "estimated_tokens": 4_000});
    let time = format!("2026-{day}T10:15:20Z");
    let event = json!({"specversion": "1.0", "type": "weir.usage", "source": "/weir/gate/7c", "id": id.to_string(), "time": time, "subject": customer, "data": data});
    format!("{event}\n")
}

#[test]
fn a_month_is_added_up_and_each_skipped_line_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let acme = |id| line(id, "12-26", "partners/acme");
    let too_long = "x".repeat(3 << 20);
    for (name, content) in [
        (
            "old",
            [
                line(1, "11-30", "partners/acme"),
                acme(2),
                acme(3)[..40].to_owned(),
            ]
            .concat()
            .into_bytes(),
        ),
        (
            "new",
            format!(
                "\u{feff}{}\n{too_long}\n{}{}",
                acme(3),
                acme(2),
                line(7, "12-01", "=1+1\u{1b}")
            )
            .into(),
        ),
        ("packed", vec![0x1f, 0x8b, 8]),
        ("access", b"{\"status\":200}\n".into()),
    ] {
        fs::write(directory.path().join(name), content).unwrap();
    }
    let usage = |words: &str| weir_in(directory.path(), &format!("usage {words}"));
    usage("old new --month 2026-12").expect(
        0,
        &[
            "old:3: skipped: it is cut off",
            "new:3: skipped: it has more than",
            "new:4: skipped: an earlier line",
            "the ids 4 to 6 are missing",
            "104,420",
            r"=1+1\u{1b}",
        ],
    );
    assert_eq!(
        usage("new old --month 2026-12 --csv").text(),
        r#"customer,plan,route,requests,failed,refused,cost,tokens,estimated_tokens
"'=1+1\u{1b}","gold","chat",41,1,3,41,52210,4000
"partners/acme","gold","chat",82,2,6,82,104420,8000
"#
    );
    let all = usage("old new --json").json();
    assert_eq!(
        json!([
            all["rows"][1]["requests"],
            all["broken_lines"],
            all["repeated_lines"],
            all["missing_lines"]
        ]),
        json!([123, 2, 1, 3])
    );
    usage("old packed").fails_with("cannot read packed: it is compressed");
    usage("old absent").fails_with("cannot read absent");
    usage("access").fails_with("no line is a usage record");
    usage("old --month 2026-13").expect(2, &["such as 2026-12"]);
}
