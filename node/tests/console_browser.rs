//! The console in a real browser, with a hundred nodes and a thousand limits.

use std::{
    fs,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use serde_json::json;
use weir_testkit::{Browser, is_own_process, rerun_in_own_process};

use crate::console_support::{Mood, Served, feed::Feed, serve};

const FLEET: Feed = Feed {
    nodes: 100,
    limits: 1_000,
};
const TOKEN: &str = "correct horse battery staple";
/// Number of updates before and during the measurements. `WEIR_CONSOLE_UPDATES` changes the second one, for
/// long runs.
const WARM: u64 = 70;
const UPDATES: u64 = 100;
/// Allowed growth of memory in bytes.
const GROWTH: u64 = 8 << 20;

const RUNS_OVER: &str = "document.documentElement.scrollWidth > innerWidth";
const ROWS: &str = "document.querySelectorAll('.rows .row').length";
const MANY_ROWS: &str = "document.querySelectorAll('.rows .row').length > 10";
/// JavaScript that returns overlapping rows, and cells that extend beyond their row.
const SPILLS: &str = "[...document.querySelectorAll('.rows .row')].flatMap((row) => {
    const of = (node) => node.getBoundingClientRect();
    const others = [...row.parentNode.children].filter((other) =>
        other !== row && of(other).top < of(row).bottom - 1 && of(row).top < of(other).bottom - 1);
    const cells = [...row.children].filter((cell) => of(cell).height > 0 &&
        (of(cell).bottom > of(row).bottom + 1 || of(cell).right > of(row).right + 1));
    return [...others, ...cells].map((node) => node.className + ' ' + node.textContent);
})";
/// Time between updates. It is shorter than in the daemon, so that a minute of updates takes seconds.
const OFTEN: Duration = Duration::from_millis(100);

/// Returns JavaScript that is true once this many updates have been painted.
fn updates(count: u64) -> String {
    format!("performance.getEntriesByName('weir-update').length >= {count}")
}

/// Checks that the browser only used the daemon, without errors or blocked requests.
fn assert_well(browser: &Browser, served: &Served) {
    let own = format!("http://{}/", served.address);
    let strange = |url: &&String| !url.starts_with(&own) && !url.starts_with("about:");
    let elsewhere: Vec<&String> = browser.requests.iter().filter(strange).collect();
    assert!(elsewhere.is_empty(), "{elsewhere:?}");
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

fn resident_bytes() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kilobytes = line.unwrap().trim().trim_end_matches(" kB");
    kilobytes.parse::<u64>().unwrap() << 10
}

/// Returns the median and the 99th percentile.
fn spread(milliseconds: &mut [f64]) -> String {
    milliseconds.sort_by(f64::total_cmp);
    let [half, most] =
        [2, 100].map(|part| milliseconds[milliseconds.len() - 1 - milliseconds.len() / part]);
    format!("median {half:.1} ms, 99 % {most:.1} ms")
}

/// Waits until no other test has a browser. Several browsers on a small machine fall seconds behind their streams,
/// which the console then cuts off at the maximum age of a connection.
fn only_browser() -> MutexGuard<'static, ()> {
    static BROWSER: Mutex<()> = Mutex::new(());
    BROWSER.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn in_browser(look: impl FnOnce(&mut Browser) + Send + 'static) {
    let looked = tokio::task::spawn_blocking(move || {
        let _only = only_browser();
        look(&mut Browser::start());
    });
    looked.await.unwrap();
}

#[tokio::test]
async fn a_request_between_two_pages_is_repeated() {
    let served = serve(FLEET, None, OFTEN).await;
    in_browser(move |browser| {
        let base = format!("http://{}", served.address);
        browser.open(&format!("{base}/changes"));
        for round in 0..20 {
            let path = ["/login", "/changes"][round % 2];
            browser.value(&format!(
                "void setTimeout(() => location.assign('{path}'), {})",
                round * 3
            ));
            browser.until(&format!(
                "location.pathname === '{path}' && document.readyState === 'complete'"
            ));
        }
        assert_well(browser, &served);
    })
    .await;
}

#[tokio::test]
async fn a_click_follows_a_row_that_a_notice_moves() {
    let served = serve(FLEET, None, OFTEN).await;
    in_browser(move |browser| {
        browser.looks(1440, 900, "light");
        let row = ".rows .row:nth-child(5)";
        let add_notice = "document.querySelector('main').style.paddingTop = '120px'";
        // The page moves just after the row was measured, or while the button is down.
        let moves = [
            format!("row.scrollIntoView = () => queueMicrotask(() => {add_notice})"),
            format!("addEventListener('mousedown', () => {add_notice})"),
        ];
        for script in moves {
            browser.open(&format!("http://{}/", served.address));
            browser.until(MANY_ROWS);
            // The order by name never changes.
            browser.click(".head .name");
            let path = browser.value(&format!(
                "const row = document.querySelector('{row}'); {script}; row.pathname"
            ));
            browser.click(row);
            browser.until("location.pathname !== '/'");
            assert_eq!(browser.value("location.pathname"), path, "{script}");
        }
        assert_well(browser, &served);
    })
    .await;
}

#[tokio::test]
async fn limits_can_be_used_with_the_keyboard() {
    let served = serve(FLEET, None, OFTEN).await;
    in_browser(move |browser| {
        let base = format!("http://{}", served.address);
        browser.looks(1440, 900, "dark");
        browser.open(&format!("{base}/"));
        browser.until(MANY_ROWS);
        let rows = browser.value(ROWS).as_u64().unwrap();
        assert!(rows < 60, "only visible rows may exist, not {rows}");
        let text = browser.value("document.getElementById('fleet').innerText");
        let text = text.as_str().unwrap().to_owned();
        for part in [
            "kept",
            "edge-03",
            "term 9",
            "connected",
            "99 of 100",
            "revision 12",
        ] {
            assert!(text.contains(part), "{part} in {text}");
        }
        let high = browser.value("document.querySelector('.rows').offsetHeight");
        assert!(high.as_u64().unwrap() >= 1_000 * 38, "{high}");
        browser.until(&updates(62));
        browser.picture("console-limits-dark");
        browser.looks(1440, 900, "light");
        browser.picture("console-limits-light");

        browser.press("/");
        for key in ["n", "t", "p", "-", "0", "0"] {
            browser.press(key);
        }
        browser.until("document.getElementById('search').value === 'ntp-00'");
        browser.until(
            "[...document.querySelectorAll('.rows .row b')]\
             .every((name) => name.textContent.startsWith('ntp-00'))",
        );
        browser.press("Enter");
        browser.press("j");
        browser.until("document.querySelector('.selected b')");
        let selected = browser.value("document.querySelector('.selected b').textContent");
        browser.press("Enter");
        let path = format!("/limits/{}", selected.as_str().unwrap());
        browser.until(&format!("location.pathname === '{path}'"));
        browser.until("document.querySelectorAll('.rows .row').length > 5");
        browser.until("document.querySelectorAll('canvas').length === 2");
        browser.until("document.querySelectorAll('#sources tr').length === 12");
        browser.until("document.querySelectorAll('#sources tr')[2].innerText.startsWith('203.0.113.0/24 (network)')");
        browser.until("document.querySelectorAll('#minutes tr').length === 11");
        browser.until(&updates(60));
        browser.picture("console-limit-light");
        browser.press("t");
        browser.until("document.documentElement.dataset.theme === 'dark'");
        browser.painted();
        browser.picture("console-limit-dark");
        browser.press("Backspace");
        browser.until("location.pathname === '/'");
        browser.until(MANY_ROWS);
        browser.press("?");
        browser.until("document.getElementById('keys')?.open");
        browser.until(&updates(20));
        browser.picture("console-keys");
        browser.press("Escape");
        browser.until("!document.getElementById('keys').open");
        for (key, path) in [("2", "/nodes"), ("3", "/changes"), ("1", "/")] {
            browser.press(key);
            browser.until(&format!(
                "location.pathname === '{path}' && document.readyState === 'complete'"
            ));
        }
        assert_well(browser, &served);
    })
    .await;
}

#[tokio::test]
async fn the_page_about_requests_adds_up_all_gates_and_follows_them() {
    let served = serve(FLEET, None, OFTEN).await;
    in_browser(move |browser| {
        browser.looks(1440, 960, "light");
        browser.open(&format!("http://{}/changes", served.address));
        browser.press("4");
        browser.until("document.getElementById('live')?.textContent === 'live'");
        // A gate that replies late is missing until the next refresh.
        let parts = json!([
            "4.07k",
            "2 of 4",
            "20 requests/s\t4.06k\t3.88k\t183",
            "no_credential 5,400",
            "http://192.0.2.22:8080 is out at 1 of 3 gates",
            "108\t108\t15\tlevel 41",
            "edge-03\tit cannot write its state directory",
            "edge-04\tit does not run",
        ]);
        browser.until(&format!(
            "{parts}.every((part) => document.querySelector('main').innerText.includes(part))"
        ));
        browser.picture("console-requests");
        served.is(Mood::Silent);
        browser.until("document.querySelector('main > .notice')");
        served.is(Mood::Well);
        browser.until("document.querySelectorAll('table').length === 5");
        assert_well(browser, &served);
    })
    .await;
}

#[tokio::test]
async fn packets_and_requests_look_alike() {
    let served = serve(FLEET, None, OFTEN).await;
    in_browser(move |browser| {
        browser.looks(1440, 900, "light");
        let base = format!("http://{}", served.address);
        let style = |selector: &str, more: &str| {
            format!("getComputedStyle(document.querySelector('{selector}'){more})")
        };
        let looks = [
            ("/", ".dropped.rate"),
            ("/requests", "[data-label=Refused].rate"),
        ]
        .map(|(path, cell)| {
            browser.open(&format!("{base}{path}"));
            browser.until(&format!("document.querySelector('{cell}')"));
            assert_eq!(
                browser.value("document.querySelector('.number.zero').textContent"),
                "–"
            );
            assert_eq!(
                browser.value(&(style(cell, ", '::after'") + ".content")),
                "\"/s\""
            );
            browser.value(&(style(cell, "") + ".color"))
        });
        assert_eq!(looks[0], looks[1], "the colour of drops and of refusals");
        for path in ["/requests", "/limits/dns-0000"] {
            browser.open(&format!("{base}{path}"));
            browser.until("document.querySelector('.numbers small + b')");
        }
        browser.until("document.querySelector('.lines .budget.dashed')");
        let [offered, budget] = [".lines .offered", ".lines .budget"]
            .map(|line| browser.value(&(style(line, "") + ".color")));
        assert_ne!(offered, budget);
        assert_well(browser, &served);
    })
    .await;
}

#[tokio::test]
async fn the_page_about_experiments_shows_effects_and_guards() {
    let served = serve(FLEET, None, OFTEN).await;
    in_browser(move |browser| {
        browser.looks(1440, 1400, "light");
        browser.open(&format!("http://{}/changes", served.address));
        browser.press("5");
        browser.until("document.getElementById('live')?.textContent === 'live'");
        browser
            .value("document.querySelectorAll('details').forEach((one) => { one.open = true; })");
        let text = browser.value("document.querySelector('main').innerText");
        for part in [
            "login-20 running",
            "Day 2 of 7",
            "Adopt twenty. It raises good",
            "guard: surely not worse",
            "orders-v2 ended by the guard on errors",
            "guard: surely worse by more than 0.20 points",
            "The split is as planned.",
        ] {
            assert!(text.as_str().unwrap().contains(part), "{part} in {text}");
        }
        // The band of the running experiment ends below its guard line, and the other one's above.
        let is_above = browser.value(
            "[...document.querySelectorAll('.effect .guard')].map((line) => { \
             const band = line.parentNode.querySelector('.band').points; \
             return band[band.length / 2].y < line.getBBox().y; })",
        );
        assert_eq!(is_above, json!([false, true]));
        browser.picture("console-experiments");
        assert_well(browser, &served);
    })
    .await;
}

#[tokio::test]
async fn pages_fit_all_window_sizes() {
    let served = serve(FLEET, None, OFTEN).await;
    in_browser(move |browser| {
        let base = format!("http://{}", served.address);
        for (path, name, is_live) in [
            ("/", "limits", true),
            ("/limits/dns-0000", "limit", true),
            ("/nodes", "nodes", true),
            ("/nodes/edge-02", "node", true),
            ("/changes", "changes", false),
            ("/requests", "requests", false),
            ("/experiments", "experiments", false),
            ("/login", "login", false),
        ] {
            browser.looks(1440, 900, "dark");
            browser.open(&format!("{base}{path}"));
            if is_live {
                browser.until("document.querySelectorAll('.rows .row').length > 5");
                browser.until(&updates(30));
            }
            browser.picture(&format!("wide-{name}"));
let unexplained = "[...document.querySelectorAll('th, [role=columnheader]')].filter((one) => !one.title.endsWith('.')).map((one) => one.textContent)";
assert_eq!(browser.value(unexplained), json!([]), "{path}");
            // The window's size changes while the page is open, as when a phone is rotated.
            for (width, height) in [(1_024, 768), (844, 390), (390, 844), (320, 640)] {
                browser.looks(width, height, "dark");
                assert_eq!(browser.value(RUNS_OVER), false, "{path} at {width}");
                assert_eq!(browser.value(SPILLS), json!([]), "{path} at {width}");
                browser.picture(&format!("at-{width}-{name}"));
            }
        }
        assert_well(browser, &served);
    })
    .await;
}

#[tokio::test]
async fn the_console_works_on_a_phone() {
    let served = serve(FLEET, None, OFTEN).await;
    in_browser(move |browser| {
        browser.looks(390, 844, "light");
        browser.open(&format!("http://{}/", served.address));
        browser.shows("2 of 4 gates are ready.");
        browser.until(&format!("{ROWS} > 5"));
        browser.until(&updates(62));
        assert_eq!(browser.value(RUNS_OVER), false);
        browser.picture("phone-limits");
        let smallest = browser.value(
            "Math.min(...[...document.querySelectorAll('.rows .row:first-child .cell, .strip dd, nav a')]\
             .map((cell) => parseFloat(getComputedStyle(cell).fontSize)))",
        );
        assert!(smallest.as_f64().unwrap() >= 11.0, "{smallest} px is too small to read");
        let cut = "[...document.querySelectorAll('.rows .cell:is(.budget, .offered, .admitted, .dropped)')]\
            .filter((cell) => !cell.clientHeight || cell.scrollWidth > cell.clientWidth).length";
        assert_eq!(browser.value(cut), 0, "every card shows its numbers");
        let high = browser.value("document.querySelector('.rows .row').offsetHeight");
        assert!(high.as_u64().unwrap() >= 44, "{high} px is too small to tap");
        browser.click(".rows .row");
        browser.until("location.pathname.startsWith('/limits/')");
        browser.until("document.querySelectorAll('canvas').length === 2");
        browser.until(&updates(60));
        assert_eq!(browser.value(RUNS_OVER), false);
        browser.picture("phone-limit");
        browser.value("scrollTo(0, document.querySelector('.list').offsetTop - 60)");
        browser.painted();
        browser.picture("phone-limit-nodes");
        browser.click("nav a[href='/changes']");
        browser.until("document.querySelector('.changes')");
        assert_eq!(browser.value(RUNS_OVER), false);
        browser.picture("phone-changes");
        assert_well(browser, &served);
    })
    .await;
}

#[tokio::test]
async fn a_block_has_no_rate() {
    let served = serve(
        Feed {
            nodes: 3,
            limits: 3,
        },
        None,
        OFTEN,
    )
    .await;
    served.is(Mood::Blocking);
    in_browser(move |browser| {
        browser.looks(1440, 1100, "light");
        browser.open(&format!("http://{}/", served.address));
        browser.until("document.querySelector('.rows .cell.budget')?.textContent === 'block'");
        browser.click(".rows .row");
        browser.until("document.querySelector('.rows .share')?.textContent === 'block'");
        browser.until("document.querySelector('#numbers b')?.textContent === 'block'");
        browser.picture("console-block");
        assert_well(browser, &served);
    })
    .await;
}

#[tokio::test]
async fn problems_are_shown() {
    let served = serve(FLEET, None, OFTEN).await;
    in_browser(move |browser| {
        let says = |id: &str, part: &str| {
            format!(
                "!document.getElementById('{id}').hidden && \
                 document.getElementById('{id}').textContent.includes('{part}')"
            )
        };
        let quiet =
            "document.getElementById('lapse').hidden && document.getElementById('notice').hidden";
        browser.looks(1440, 900, "dark");
        browser.open(&format!("http://{}/", served.address));
        browser.until(MANY_ROWS);
        browser.until(&updates(20));
        browser.until(quiet);
        for (mood, part, name) in [
            (Mood::Leaderless, "No node leads", "leaderless"),
            (
                Mood::CutOff,
                "edge-03 leads, but edge-01 cannot reach it",
                "cut-off",
            ),
        ] {
            served.is(mood);
            browser.until(&says("notice", part));
            browser.until(&updates(20));
            browser.picture(&format!("state-{name}"));
            served.is(Mood::Well);
            browser.until(quiet);
        }
        served.is(Mood::Troubled);
        browser.until("document.querySelector('#promise .bad')?.textContent === 'broken for 1'");
        browser.until("document.querySelector('#zookeeper .bad')?.textContent === 'lost'");
        browser
            .until("document.getElementById('policy').innerText.includes('on trial, 42 s left')");
        browser.until("document.querySelector('.rows')?.innerText.includes('promise broken')");
        browser.picture("state-troubled");
browser.until("[...document.querySelectorAll('.rows .row')].some((row) => /360\\s130\\s130\\s100\\s.*\\sper key/.test(row.innerText))");
        served.is(Mood::Idle);
        browser.until("document.querySelector('.none').textContent === 'No packet limits are in force. Request limits are under Requests.'");
        browser.until(quiet);
        browser.picture("state-idle");
        served.is(Mood::Well);
        browser.until(MANY_ROWS);

        served.is(Mood::Silent);
        browser.until(&says("lapse", "old: edge-01 does not answer"));
        assert_eq!(
            browser.value("document.body.classList.contains('stale')"),
            true
        );
        browser.picture("state-silent");
        browser.looks(390, 844, "dark");
        browser.picture("state-silent-phone");
        assert_eq!(browser.value(RUNS_OVER), false);
        served.is(Mood::Well);
        browser.until(quiet);
        assert_eq!(
            browser.value("document.body.classList.contains('stale')"),
            false
        );

        served.is(Mood::Silent);
        browser.open(&format!("http://{}/limits/dns-0000", served.address));
        browser.until(&says("lapse", "No data yet"));
        browser.picture("state-never");
        served.is(Mood::Well);
        browser.until(quiet);
        browser.open(&format!("http://{}/limits/no-such-limit", served.address));
        browser.until(
            "document.getElementById('facts').textContent.includes('no limit of this name')",
        );
        browser.picture("state-unknown-limit");
        assert_well(browser, &served);
    })
    .await;
}

#[tokio::test]
async fn a_log_in_lasts() {
    let served = serve(FLEET, Some(TOKEN), Duration::from_millis(200)).await;
    in_browser(move |browser| {
        browser.looks(1440, 900, "dark");
        let base = format!("http://{}", served.address);
        browser.does("Page.navigate", json!({ "url": base }));
        browser.until("location.pathname === '/login' && document.getElementById('token')");
        for token in ["wrong", TOKEN] {
            browser.value(&format!(
                "document.getElementById('token').value = '{token}'; \
                 document.querySelector('.login button').click()"
            ));
            if token == "wrong" {
                browser.until("document.querySelector('[role=alert]')");
            }
        }
        browser.until(
            "location.pathname === '/' && document.querySelectorAll('.rows .row').length > 10",
        );
        assert_eq!(
            browser.value("document.cookie"),
            "",
            "scripts cannot read the cookie"
        );
    })
    .await;
}

#[tokio::test]
async fn memory_does_not_grow_with_updates() {
    // The daemon's memory is that of this process, to which other tests would add theirs.
    if !is_own_process() {
        let _only = only_browser();
        return rerun_in_own_process(&[]);
    }
    // Ten times as often as in the daemon, but slow enough for a slow machine to keep up.
    let served = serve(FLEET, None, OFTEN).await;
    let updates = std::env::var("WEIR_CONSOLE_UPDATES").ok();
    let updates = updates.map_or(UPDATES, |text| text.parse().expect("a number of updates"));
    in_browser(move |browser| {
        browser.looks(1440, 900, "dark");
        browser.open(&format!("http://{}/", served.address));
        // The page itself collects the values, because the browser deletes performance entries now and then.
        browser.value(
            "window.times = []; window.scripts = []; new PerformanceObserver((list) => { \
             for (const one of list.getEntries()) {
                 if (one.name === 'weir-update') times.push(one.duration);
                 if (one.name === 'weir-script') scripts.push(one.duration);
             } \
             }).observe({ type: 'measure' })",
        );
        browser.until(&format!("times.length >= {WARM}"));
        let before = (browser.heap(), resident_bytes());
        browser.value("times.length = scripts.length = 0");
        let [mut times, mut scripts] = [Vec::new(), Vec::new()];
        while (times.len() as u64) < updates {
            browser.until("times.length >= 50");
            for (all, name) in [(&mut times, "times"), (&mut scripts, "scripts")] {
                let new = browser.value(&format!("{name}.splice(0)"));
                all.extend(
                    new.as_array()
                        .unwrap()
                        .iter()
                        .map(|one| one.as_f64().unwrap()),
                );
            }
        }
        let after = (browser.heap(), resident_bytes());
        let grown = |(before, after): (u64, u64)| after.saturating_sub(before);
        println!(
            "{} updates: in scripts {}, from event to paint {}; browser {} -> {} KiB, this process \
             {} -> {} KiB",
            times.len(),
            spread(&mut scripts),
            spread(&mut times),
            before.0 >> 10,
            after.0 >> 10,
            before.1 >> 10,
            after.1 >> 10,
        );
        assert!(
            grown((before.0, after.0)) < GROWTH,
            "the page grows: {before:?} {after:?}"
        );
        assert!(
            grown((before.1, after.1)) < GROWTH,
            "the daemon grows: {before:?} {after:?}"
        );
        assert_well(browser, &served);
    })
    .await;
}
