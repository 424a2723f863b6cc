//! Known traffic, and the checks that a gate alone and a fleet must both pass.

use std::{net::SocketAddr, path::Path, process::Command};

use serde_json::{Value, json};
use weir_testkit::{Browser, Process, Ran, Shop, free_port, http, wait_until};

/// The part that all credentials of the scene have.
pub(super) const SECRET: &str = "canary-0123456789abcdef0123456789";
pub(super) const CUSTOMER: &str = "<b>acme\u{202e}";
pub(super) const ESCAPED_CUSTOMER: &str = r"keys/<b>acme\u{202e}";

/// JavaScript that returns the numbers of tables that are outside the screen, or lack a visible title or meaning.
const UNCLEAR_NUMBERS: &str = "[...document.querySelectorAll('td.number:not(.zero)')].filter((cell) => {
    const table = cell.closest('table');
    const head = table.rows[0].cells[cell.cellIndex];
    const isCard = getComputedStyle(cell, '::before').content.includes(head.textContent)
        && table.nextSibling.checkVisibility() && table.nextSibling.textContent.includes(head.title);
    return !cell.checkVisibility() || cell.getBoundingClientRect().right > innerWidth || !(head.checkVisibility() || isCard);
}).map((cell) => cell.outerHTML)";

/// Returns `weir` with these arguments.
pub(super) type Weir<'a> = &'a dyn Fn(&[&str]) -> Command;

pub(super) fn requests_file(shop: &Shop) -> String {
    let closed = free_port().unwrap();
    shop.requests_file()
        + &format!(
            r#"
        [defaults]
        auth = []
        [[auth]]
        name = "keys"
        api_keys = {{}}
        [[service]]
        name = "stock"
        endpoints = ["http://127.0.0.1:{closed}"]
        [[route]]
        name = "stock"
        path = "/stock"
        strip_prefix = "/stock"
        service = "stock"
        request_headers.set = {{ authorization = "Bearer {SECRET}" }}
        [[route]]
        name = "account"
        path = "/account"
        service = "shop"
        auth = ["keys"]
        [[limit]]
        name = "each-client"
        routes = ["search"]
        per = ["address"]
        rate = "10 requests/day"
        refusal.body = "{SECRET}"
        except.headers = {{ x-pass = ["{SECRET}"] }}
        [[limit]]
        name = "each-network"
        routes = ["search"]
        per = ["address"]
        rate = "1000 requests/day"
        [[limit]]
        name = "each-session"
        routes = ["account"]
        per = ["customer", "cookie:session"]
        rate = "1 requests/day"
        "#
        )
}

/// Returns the file with another rate and other credentials.
pub(super) fn changed(requests: &str) -> String {
    requests
        .replace("1000 requests", "2000 requests")
        .replace(SECRET, &format!("{SECRET}-2"))
}

/// Gives the customer a key and an override. `file` has the options for a gate alone.
pub(super) fn add_customer(weir: Weir<'_>, file: &[&str]) {
    let added = Ran::with_input(
        weir(&[&["key", "add", "keys", CUSTOMER, "--from-stdin"], file].concat()),
        SECRET,
    );
    added.expect(0, &[ESCAPED_CUSTOMER]);
    Ran::of(weir(&["key", "list"]).args(file)).expect(0, &[r"acme\u{202e}"]);
    Ran::of(weir(&["key", "list", "--json"]).args(file)).expect(0, &[r"acme\u202e"]);
    Ran::of(
        weir(&[
            "customer",
            "set",
            "keys/<i>late",
            "--suspend",
            "--reason",
            "unpaid",
        ])
        .args(file),
    )
    .text();
    wait_until("the key is accepted", || {
        let header = format!("x-api-key: {SECRET}");
        Ran::of(&mut weir(&[
            "explain",
            "GET",
            "http://shop/account",
            "-H",
            &header,
        ]))
        .output
        .contains("acme")
    });
}

/// Sends the traffic to the gates in turn, and checks what `weir tail` prints of it.
pub(super) fn send(gates: &[SocketAddr], weir: Weir<'_>, directory: &Path) {
    let filters = [
        ("--route", "search", 30),
        ("--route", "stock", 1),
        ("--limit", "each-session", 2),
        ("--customer", CUSTOMER, 2),
        ("--client", "192.0.2.64/26", 5),
        ("--client", "::ffff:192.0.2.64/122", 5),
    ];
    let mut tails = filters.map(|(option, value, count)| {
        let tail = Process::spawn(
            &mut weir(&["tail", option, value, "--count", &count.to_string()]),
            &directory.join(format!("tail{option}-{}", value.replace('/', "-"))),
        );
        wait_until("`weir tail` runs", || {
            tail.log().contains("waiting for refusals")
        });
        tail
    });
    let long = format!("/account/%3Cscript%3E{}?token={SECRET}", "x".repeat(8_000));
    let with_session = format!("/search/a;jsessionid={SECRET}");
    let mut gates = gates.iter().cycle();
    for (client, path, times) in [
        (1, "/orders", 50),
        (1, "/orders/404", 3),
        (1, "/stock", 1),
        (7, "/search", 35),
        (70, &with_session, 15),
        (9, "/search/302", 8),
        (1, &long, 3),
    ] {
        let headers = format!(
            "host: shop\r\nx-forwarded-for: 192.0.2.{client}\r\nx-api-key: {SECRET}\r\ncookie: session={SECRET}\r\n"
        );
        for gate in gates.by_ref().take(times) {
            http::get(*gate, path, &headers).unwrap();
        }
    }
    let of_customer = format!(
        "429 over_limit limit=each-session route=account client=192.0.2.1 customer={ESCAPED_CUSTOMER} "
    );
    let texts = [
        "limit=each-client route=search",
        " GET /stock\n",
        &of_customer,
        &of_customer,
        "client=192.0.2.70 ",
        "client=192.0.2.70 ",
    ];
    for ((tail, text), (.., count)) in tails.iter_mut().zip(texts).zip(filters) {
        assert!(tail.wait().success());
        let log = tail.log();
        assert_eq!(log.matches(text).count(), count);
        assert!(!log.contains(SECRET) && log.lines().all(|line| line.len() < 400));
    }
}

pub(super) fn check_commands(weir: Weir<'_>) {
    let json = |arguments: &[&str]| Ran::of(weir(arguments).arg("--json")).json();
    let expected = json!({
        "refusals": 30,
        "refused": [{ "key": "192.0.2.7", "refusals": 25 }],
        "nearest": [{ "key": "192.0.2.9", "used": 8, "capacity": 10 }],
    });
    // A gate that replies late is missing in a reply.
    wait_until("the keys are listed", || {
        json(&["limits", "--top", "1"])["request_limits"][0]["top"] == expected
    });
    Ran::of(&mut weir(&["limits", "--top"]))
        .expect(0, &["192.0.2.7\n", &format!("{ESCAPED_CUSTOMER},hash:")]);
    let top = json(&["top", "--ticks", "1", "--limit", "each-client"]);
    assert_eq!(top["routes"].as_array().map(Vec::len), Some(4), "{top}");
    Ran::of(&mut weir(&["tail", "--route", "serch"]))
        .expect(1, &["no route or action \"serch\"", "search"]);
}

pub(super) fn check_numbers(browser: &mut Browser, console: SocketAddr, shop: &Shop) {
    browser.open(&format!("http://{console}/requests?show=totals"));
    let [succeeded, failed] = shop.orders().map(|count| count as f64);
    let mut expect = |table, name: [&str; 2], columns: &[&str], numbers: &[f64]| {
        wait_until(&format!("{name:?} has {numbers:?}"), || {
            let rows = browser.table(table);
            let row = rows.iter().find(|row| row.0[name[0]] == name[1]);
            row.is_some_and(|row| {
                Vec::from_iter(columns.iter().map(|column| row.number(column))) == numbers
            })
        });
    };
    expect(
        "Most refused",
        ["Client", "192.0.2.7"],
        &["Refusals"],
        &[25.0],
    );
    expect(
        "Nearest to a limit",
        ["Client", "192.0.2.9"],
        &["Of its limit"],
        &[80.0],
    );
    let outcomes = ["Requests", "2xx", "3xx", "4xx", "5xx", "Failed", "Refused"];
    expect(
        "Routes",
        ["Route", "orders"],
        &outcomes,
        &[53.0, succeeded, 0.0, 3.0, failed, 0.0, 0.0],
    );
    expect(
        "Routes",
        ["Route", "search"],
        &outcomes,
        &[58.0, 20.0, 8.0, 0.0, 0.0, 0.0, 30.0],
    );
    expect(
        "Routes",
        ["Route", "stock"],
        &["Errors", "Failed"],
        &[100.0, 1.0],
    );
    expect(
        "Services",
        ["Service", "shop"],
        &outcomes,
        &[114.0, 69.0, 8.0, 3.0, 2.0, 0.0, 32.0],
    );
    let decisions = ["Offered", "Admitted", "Refused", "Refused by other limits"];
    expect(
        "Request limits",
        ["Limit", "each-client"],
        &decisions,
        &[58.0, 28.0, 30.0, 0.0],
    );
    expect(
        "Request limits",
        ["Limit", "each-network"],
        &decisions,
        &[58.0, 28.0, 0.0, 30.0],
    );
    browser.shows("The route orders has failed 3.77 % of its requests since the start.");
    browser.shows(": connection refused, still in use");
    browser.shows(ESCAPED_CUSTOMER);
    for key in ["/", "s", "t", "o"] {
        browser.press(key);
    }
    wait_until("the filter applies", || browser.table("Routes").len() == 1);
}

/// Opens every page after the change of the file, wide and on a phone.
pub(super) fn check_pages(browser: &mut Browser, console: SocketAddr, place: &str) {
    let hostile = format!("/requests/routes/%3Cb%3E%1B{}", "x".repeat(8_000));
    for (name, path, text) in [
        ("requests", "/requests", "requests file: revision 2"),
        ("route", "/requests/routes/orders", "p99"),
        ("service", "/requests/services/stock", "unreachable"),
        (
            "limit",
            "/requests/limits/each-network",
            "refused by other limits",
        ),
        (
            "changes",
            "/changes",
            "rate: 1000 requests/day → 2000 requests/day",
        ),
        ("customers", "/customers?q=UNPAID", "keys/<i>late"),
        ("unknown", &hostile, r"Route <b>\u{1b}xxx"),
    ] {
        browser.open(&format!("http://{console}{path}"));
        browser.shows(text);
        assert!(
            !browser
                .value("document.body.innerHTML")
                .to_string()
                .contains(SECRET),
            "{name}"
        );
        assert_eq!(
            browser.value("document.querySelectorAll('th:not([title])').length"),
            0,
            "{name}"
        );
        for (width, scheme) in [(390, "dark"), (1440, "light")] {
            browser.looks(width, 1400, scheme);
            browser.until("document.body.scrollWidth <= innerWidth");
            assert_eq!(
                browser.value(UNCLEAR_NUMBERS),
                json!([]),
                "{name} at {width}"
            );
            browser.picture(&format!("{place}-{name}-{width}"));
        }
    }
    check_legends(browser, console);
    assert_eq!(browser.complaints, [""; 0]);
}

/// Checks that a reason has one look on all pages, and that a legend has values only together with their time.
fn check_legends(browser: &mut Browser, console: SocketAddr) {
    let line = "[...document.querySelectorAll('.lines span')].find((one) => one.textContent.startsWith('unreachable'))";
    let looks = ["/requests", "/requests/routes/stock"].map(|path| {
        browser.open(&format!("http://{console}{path}"));
        browser.until(line);
        browser.value(&format!("{line}.firstChild.className"))
    });
    assert_eq!(looks[0], looks[1]);
    browser.until("!document.querySelector('.lines b')");
    browser.read_chart("reasons");
    browser.until("document.querySelector('[data-group=reasons] .moment').textContent");
}

pub(super) fn history(console: SocketAddr, subject: &str) -> Value {
    http::get(
        console,
        &format!("/history/{subject}"),
        "host: localhost\r\n",
    )
    .unwrap()
    .body
    .parse()
    .unwrap()
}
