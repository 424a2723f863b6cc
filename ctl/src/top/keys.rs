//! The keys.

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::screen::{Kind, Screen};
use crate::cli::{MAX_INTERVAL, MIN_INTERVAL};

/// Number of rows for page up and page down.
const ROWS_PER_PAGE: isize = 10;
/// Maximum length of a filter. It exceeds every name.
const MAX_FILTER_LENGTH: usize = 64;

/// All keys with their effect, for the help page.
pub(super) const KEYS: [(&str, &str); 13] = [
    ("up down, k j", "move the cursor"),
    ("PgUp PgDn, Home End", "move it further"),
    ("Enter", "open the selected row"),
    ("Esc, Backspace", "go back"),
    ("l, n, t", "all limits, the nodes of a fleet, all routes"),
    ("/", "show only names that contain a word"),
    ("s, r", "change the sort column, reverse the order"),
    ("o d a u", "sort by offered, dropped, admitted, part used"),
    ("space, p", "pause, resume"),
    ("+ -", "tick more often, less often"),
    ("ctrl-l", "redraw"),
    ("?, h", "these keys"),
    ("q, ctrl-c", "quit"),
];

/// The command's action after a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// No action.
    Nothing,
    /// Draw the changes.
    Draw,
    /// Clear the terminal before drawing, since another program wrote on it.
    Redraw,
    /// Quit.
    Quit,
}

impl Screen {
    /// Handles a key.
    pub(crate) fn handle_key(&mut self, key: KeyEvent) -> Outcome {
        if key.kind == KeyEventKind::Release {
            return Outcome::Nothing;
        }
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            return match key.code {
                KeyCode::Char('c') => Outcome::Quit,
                KeyCode::Char('l') => Outcome::Redraw,
                _ => Outcome::Nothing,
            };
        }
        if self.typed.is_some() {
            self.type_filter(key.code);
            return Outcome::Draw;
        }
        if self.is_helping {
            self.is_helping = false;
            return match key.code {
                KeyCode::Char('q') => Outcome::Quit,
                _ => Outcome::Draw,
            };
        }
        self.command(key.code)
    }

    /// Handles a key while the filter is typed. The table follows each letter.
    fn type_filter(&mut self, key: KeyCode) {
        let Some(typed) = &mut self.typed else {
            return;
        };
        match key {
            KeyCode::Enter => self.typed = None,
            KeyCode::Esc => {
                self.typed = None;
                self.page_mut().filter.clear();
            }
            KeyCode::Backspace => {
                typed.pop();
                self.page_mut().filter.pop();
            }
            KeyCode::Char(letter) if typed.len() < MAX_FILTER_LENGTH => {
                typed.push(letter);
                self.page_mut().filter.push(letter);
            }
            _ => {}
        }
    }

    fn command(&mut self, key: KeyCode) -> Outcome {
        use super::screen::Sort::{Admitted, Dropped, Offered, Used};
        match key {
            KeyCode::Char('q') => return Outcome::Quit,
            KeyCode::Up | KeyCode::Char('k') => self.move_cursor(-1),
            KeyCode::Down | KeyCode::Char('j') => self.move_cursor(1),
            KeyCode::PageUp => self.move_cursor(-ROWS_PER_PAGE),
            KeyCode::PageDown => self.move_cursor(ROWS_PER_PAGE),
            KeyCode::Home | KeyCode::Char('g') => self.move_cursor(isize::MIN),
            KeyCode::End | KeyCode::Char('G') => self.move_cursor(isize::MAX),
            KeyCode::Enter | KeyCode::Right => self.open_selected(),
            KeyCode::Esc | KeyCode::Backspace | KeyCode::Left => self.back(),
            KeyCode::Char('l') => self.pages.truncate(1),
            KeyCode::Char('t') => self.open(Kind::Routes),
            KeyCode::Char('n') if !self.requests.is_alone() => self.open(Kind::Nodes),
            KeyCode::Char('/') => {
                self.page_mut().filter.clear();
                self.typed = Some(String::new());
            }
            KeyCode::Char('s') => self.page_mut().sort = self.page().sort.next(),
            KeyCode::Char('o') => self.page_mut().sort = Offered,
            KeyCode::Char('d') => self.page_mut().sort = Dropped,
            KeyCode::Char('a') => self.page_mut().sort = Admitted,
            KeyCode::Char('u') => self.page_mut().sort = Used,
            KeyCode::Char('r') => self.page_mut().is_reversed ^= true,
            KeyCode::Char(' ' | 'p') => self.is_paused ^= true,
            KeyCode::Char('+' | '=') => {
                self.interval = (self.interval / 2).max(MIN_INTERVAL);
            }
            KeyCode::Char('-') => self.interval = (self.interval * 2).min(MAX_INTERVAL),
            KeyCode::Char('?' | 'h') => self.is_helping = true,
            _ => return Outcome::Nothing,
        }
        Outcome::Draw
    }

    fn open_selected(&mut self) {
        let Some(name) = self.selected().map(str::to_owned) else {
            return;
        };
        self.open(match self.page().kind {
            Kind::Limits | Kind::Node(_) => Kind::Limit(name),
            Kind::Nodes | Kind::Limit(_) => Kind::Node(name),
            Kind::Routes => return,
        });
    }

    /// Removes the filter, or returns to the previous page.
    fn back(&mut self) {
        if !self.page().filter.is_empty() {
            self.page_mut().filter.clear();
        } else if self.pages.len() > 1 {
            self.pages.pop();
        }
    }
}
