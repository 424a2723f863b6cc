//! The drawn screens, character by character.

use ratatui::{Terminal, backend::TestBackend, crossterm::event::KeyCode, style::Color};
use serde_json::json;
use weir_proto::admin::v1;

use super::draw;
use crate::top::{
    Screen, Theme,
    screen::tests::{press, shown},
};

fn terminal(screen: &Screen, width: u16, height: u16) -> Terminal<TestBackend> {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("a test terminal");
    terminal.draw(|frame| draw(screen, frame)).expect("drawn");
    terminal
}

/// Returns the rows, without spaces at their ends.
fn rows(screen: &Screen, width: u16, height: u16) -> String {
    let terminal = terminal(screen, width, height);
    let buffer = terminal.backend().buffer();
    let row = |y: u16| {
        let row: String = (0..width).map(|x| buffer[(x, y)].symbol()).collect();
        row.trim_end().to_owned() + "\n"
    };
    (0..height).map(row).collect()
}

fn plain() -> Screen {
    shown(Theme::new(false, true))
}

#[test]
fn the_first_page_at_80_by_24() {
    assert_eq!(rows(&plain(), 80, 24), include_str!("snapshots/limits.txt"));
}

#[test]
fn one_limit_at_80_by_24() {
    let mut screen = plain();
    press(&mut screen, &[KeyCode::Enter, KeyCode::Down]);
    assert_eq!(rows(&screen, 80, 24), include_str!("snapshots/limit.txt"));
}

#[test]
fn one_node_at_80_by_24() {
    let mut screen = plain();
    press(&mut screen, &[KeyCode::Char('n'), KeyCode::Enter]);
    assert_eq!(rows(&screen, 80, 24), include_str!("snapshots/node.txt"));
}

#[test]
fn larger_terminals_show_more_columns() {
    let page = rows(&plain(), 200, 50);
    for column in [
        "TREND", "USED", "PROMISE", "MODE", "ON FLOOR", "BURST", "PER",
    ] {
        assert!(page.contains(column), "{column} in\n{page}");
    }
    assert!(
        page.contains("1 OPEN") && page.contains("v4/32 v6/64"),
        "{page}"
    );
    let mut screen = plain();
    press(&mut screen, &[KeyCode::Enter]);
    let page = rows(&screen, 200, 50);
    let chart = page.lines().skip(3).take(4).filter(|row| row.contains('█'));
    assert_eq!(chart.count(), 4, "a chart of four rows\n{page}");
    for column in ["ADMITTED", "FLOOR", "~41.0k"] {
        assert!(page.contains(column), "{column} in\n{page}");
    }
}

/// Gives the screen the figures of a standalone gate, whose limits `daily` and `each-client` refuse at these rates.
fn observe_gate(screen: &mut Screen, [daily, each_client]: [f64; 2]) {
    let keyed = |allows: &str, rate: f64| json!({"allows": allows, "per": ["address"], "refused": {"rate": rate}, "top": {}});
    let figures = json!({
        "gates": [{"version": 2}],
        "limits": {
            "daily": keyed("8000 requests/day", daily),
            "each-client": keyed("8 requests/s", each_client),
            "exports": {"allows": "4 requests"},
            "tighter": {"allows": "5 requests/s", "is_shadow": true, "would_refuse": {"rate": 31}},
        },
    });
    screen.observe_gates(serde_json::from_value(figures).unwrap(), None);
    screen.observe(v1::OverviewReply::default().into(), true);
}

fn idle_gate() -> Screen {
    let mut screen = Screen::new(
        Theme::new(false, true),
        std::time::Duration::from_secs(1),
        None,
    );
    observe_gate(&mut screen, [0.0, 0.0]);
    screen
}

#[test]
fn the_cursor_starts_on_the_limit_that_refuses_and_then_only_keys_move_it() {
    let mut screen = idle_gate();
    for rates in [[1.0, 6.0], [9.0, 0.0]] {
        observe_gate(&mut screen, rates);
        let page = rows(&screen, 80, 24);
        assert!(page.contains("refused by each-client"), "{page}");
    }
    press(&mut screen, &[KeyCode::Up]);
    observe_gate(&mut screen, [0.0, 6.0]);
    assert_eq!(screen.selected(), Some("daily"));
}

#[test]
fn request_limits_show_budgets_of_keys_and_refusals_of_shadow_mode() {
    let page = rows(&idle_gate(), 80, 24);
    for text in [
        " 8000/day/key ",
        " 8/s/key ",
        " 4 slots ",
        " 5/s ",
        " (31)  req/s",
        "requests file revision 2",
    ] {
        assert!(page.contains(text), "{text} in\n{page}");
    }
}

#[test]
fn a_standalone_gate_has_no_list_of_nodes() {
    let mut screen = idle_gate();
    press(&mut screen, &[KeyCode::Char('n')]);
    let page = rows(&screen, 80, 24);
    assert!(page.contains("daily") && !page.contains("nodes"), "{page}");
}

#[test]
fn a_block_has_no_rate() {
    let mut screen = plain();
    let overview = screen.overview.as_mut().expect("shown");
    overview.limits[0].limit.block = true;
    overview.nodes[0].limits[0].block = true;
    let page = rows(&screen, 80, 24);
    assert_eq!(
        page.matches(" block ").count(),
        2,
        "the budget and the share in\n{page}"
    );
    press(&mut screen, &[KeyCode::Enter]);
    let page = rows(&screen, 80, 24);
    assert!(page.contains("enforce  block  kept"), "{page}");
}

#[test]
fn every_terminal_size_works() {
    let mut screen = plain();
    let pages: [&[KeyCode]; 5] = [
        &[],
        &[KeyCode::Enter],
        &[KeyCode::Enter],
        &[KeyCode::Char('n')],
        &[KeyCode::Char('?')],
    ];
    for keys in pages {
        press(&mut screen, keys);
        for width in [1, 2, 7, 20, 33, 50, 71, 72, 81] {
            for height in [1, 2, 3, 5, 9, 15, 16, 17] {
                rows(&screen, width, height);
            }
        }
    }
    let narrow = rows(&plain(), 40, 24);
    assert!(narrow.contains(" v  flood"), "{narrow}");
    assert!(
        narrow.contains("nodes on flood") && !narrow.contains("sources"),
        "{narrow}"
    );
    assert!(
        !rows(&plain(), 80, 14).contains("nodes on"),
        "only the table"
    );
}

#[test]
fn urgent_problems_are_on_top() {
    let mut screen = plain();
    screen.fail("no daemon answers".to_owned());
    assert!(rows(&screen, 80, 24).contains(" NO ANSWER: no daemon answers\n"));
    let overview = screen.overview.as_mut().expect("shown");
    overview.leader = None;
    screen.trouble = None;
    let page = rows(&screen, 80, 24);
    assert!(
        page.contains("NO LEADER") && page.contains("fall to their floors"),
        "{page}"
    );
    press(&mut screen, &['/', 'd', 'n'].map(KeyCode::Char));
    let page = rows(&screen, 80, 24);
    assert!(
        page.contains(" /dn ") && page.contains("1 of 1, with \"dn\" of 4"),
        "{page}"
    );
    press(&mut screen, &[KeyCode::Char('x')]);
    assert!(rows(&screen, 80, 24).contains("no limit matches"));
}

#[test]
fn there_is_no_table_before_the_first_answer() {
    let screen = Screen::new(
        Theme::new(true, true),
        std::time::Duration::from_secs(1),
        None,
    );
    let page = rows(&screen, 80, 24);
    assert!(page.contains("waiting for the first answer"), "{page}");
}

/// Returns true if any cell has a colour.
fn has_colour(screen: &Screen) -> bool {
    let terminal = terminal(screen, 80, 24);
    let cells = &terminal.backend().buffer().content;
    cells
        .iter()
        .any(|cell| cell.fg != Color::Reset || cell.bg != Color::Reset)
}

#[test]
fn the_text_is_the_same_without_colours() {
    let coloured = shown(Theme::new(true, true));
    assert!(has_colour(&coloured) && !has_colour(&plain()));
    assert_eq!(rows(&coloured, 80, 24), rows(&plain(), 80, 24));
    let ascii = rows(&shown(Theme::new(false, false)), 80, 24);
    assert!(ascii.is_ascii(), "{ascii}");
}

#[test]
fn the_page_with_the_cursor_is_visible() {
    let mut screen = plain();
    let many: Vec<_> = (0..1_000)
        .map(|number| crate::top::screen::tests::limit(&format!("limit-{number:03}"), 1.0))
        .collect();
    screen.overview.as_mut().expect("shown").limits = many;
    press(&mut screen, &[KeyCode::End]);
    let page = rows(&screen, 80, 24);
    assert!(
        page.contains("limit-999") && page.contains("1000 of 1000"),
        "{page}"
    );
    press(&mut screen, &[KeyCode::Home, KeyCode::PageDown]);
    assert!(rows(&screen, 80, 24).contains("limit-010"));
}
