//! Live view: redrawn in place on a terminal, otherwise a line every few ticks.

use std::{
    env,
    fmt::Write as _,
    io::{IsTerminal as _, Write as _, stderr},
};

use weir_plot::thousands;

use super::flood::{self, CLIENTS};
use crate::{
    stage::{Moment, TimelineEvent},
    text::bar,
};

/// Width in cells of a bar for the whole budget.
pub(super) const BAR_CELLS: usize = 28;
/// Ticks between two lines without a terminal.
const TICKS_PER_LINE: u64 = 5;
/// Fleets above this part of the budget over one tick are shown in red. A burst may exceed it for an instant,
/// so only the receiver's verdict counts.
const ALARM: f64 = 1.02;

pub(super) const BOLD: &str = "\x1b[1m";
pub(super) const DIM: &str = "\x1b[2m";
const RED: &str = "\x1b[31m";
pub(super) const GREEN: &str = "\x1b[32m";
pub(super) const RESET: &str = "\x1b[0m";
const CLIENTS_COLOUR: &str = "\x1b[36m";
/// Colours of the hosts, repeated.
pub(super) const HOST_COLOURS: [&str; 3] = ["\x1b[34m", "\x1b[33m", "\x1b[36m"];

/// Prints the state of a run to standard error.
pub(super) struct View {
    names: Vec<String>,
    rate: f64,
    terminal: bool,
    colours: bool,
    drawn_lines: usize,
    ticks: u64,
}

impl View {
    pub(super) fn new(names: &[&str], rate: f64) -> Self {
        let terminal = stderr().is_terminal();
        Self {
            names: names.iter().map(|&name| name.to_owned()).collect(),
            rate,
            terminal,
            colours: terminal && env::var_os("NO_COLOR").is_none(),
            drawn_lines: 0,
            ticks: 0,
        }
    }

    pub(super) fn show(&mut self, moment: &Moment<'_>) {
        self.print(&self.picture(moment), self.line(moment));
    }

    pub(super) fn show_flood(&mut self, moment: &flood::Moment) {
        self.print(&self.flood_picture(moment), flood_line(moment));
    }

    /// Prints the picture on a terminal, and otherwise the line if one is due.
    fn print(&mut self, picture: &str, line: String) {
        let text = if self.terminal {
            let mut text = String::new();
            if self.drawn_lines > 0 {
                // Move the cursor to the first line, to overwrite the previous view.
                let _written = write!(text, "\x1b[{}A", self.drawn_lines);
            }
            self.drawn_lines = picture.lines().count();
            for line in picture.lines() {
                let _written = writeln!(text, "{line}\x1b[K");
            }
            text
        } else if self.ticks.is_multiple_of(TICKS_PER_LINE) {
            line
        } else {
            String::new()
        };
        self.ticks += 1;
        // Continue if the terminal was closed.
        let _written = stderr().write_all(text.as_bytes());
    }

    /// Leaves the last view on the screen. The next one begins below it.
    pub(super) fn close(&mut self) {
        if std::mem::take(&mut self.drawn_lines) > 0 {
            eprintln!();
        }
    }

    fn line(&self, moment: &Moment<'_>) -> String {
        let mut line = format!("{:>5.1} s  ", moment.elapsed.as_secs_f64());
        let _written = write!(line, "{:<12}", moment.label);
        let (leader, term) = leader(moment);
        let _written = write!(line, "leader {leader:<8} term {term:<4}");
        for ((name, offered), admitted) in
            self.names.iter().zip(&moment.offered).zip(&moment.admitted)
        {
            let share = 100.0 * admitted / self.rate;
            let (offered, admitted) = (thousands(*offered), thousands(*admitted));
            let _written = write!(
                line,
                " | {name} {offered:>7} -> {admitted:>6} {share:>3.0} %"
            );
        }
        let (offered, admitted) = totals(moment);
        let _written = write!(
            line,
            " | fleet {} -> {}",
            thousands(offered),
            thousands(admitted)
        );
        line.push('\n');
        line
    }

    fn paint(&self, colour: &str, text: String) -> String {
        if self.colours {
            format!("{colour}{text}{RESET}")
        } else {
            text
        }
    }

    fn picture(&self, moment: &Moment<'_>) -> String {
        let paint = |colour, text| self.paint(colour, text);
        let (leader, term) = leader(moment);
        let mut text = String::new();
        let _written = writeln!(
            text,
            "\n{}   {:>4.1} of {:.0} s",
            paint(
                BOLD,
                format!("one budget of {} packets/s", thousands(self.rate))
            ),
            moment.elapsed.as_secs_f64(),
            moment.length.as_secs_f64(),
        );
        let _written = writeln!(
            text,
            "traffic {:<12} leader {leader:<8} term {term}\n",
            moment.label
        );
        let _written = writeln!(text, "{}", self.header());
        let colours = HOST_COLOURS.iter().cycle();
        let rates = moment.offered.iter().zip(&moment.admitted);
        for ((name, (&offered, &admitted)), colour) in self.names.iter().zip(rates).zip(colours) {
            let mark = if name == leader { "★" } else { " " };
            let row = self.row(&format!("{name} {mark}"), offered, admitted, |bar| {
                paint(colour, bar)
            });
            text.push_str(&row);
        }
        let (offered, admitted) = totals(moment);
        text.push_str(&self.fleet_row(offered, admitted));
        let _written = writeln!(text, "\n{}", self.news(moment));
        text
    }

    fn flood_picture(&self, moment: &flood::Moment) -> String {
        let flood::Moment {
            offered, admitted, ..
        } = *moment;
        let mut text = format!(
            "\n{}   {:>4.1} of {:.0} s\n\n{}\n",
            self.paint(BOLD, "the same budget, with prefer = \"known\"".to_owned()),
            moment.elapsed.as_secs_f64(),
            moment.length.as_secs_f64(),
            self.header(),
        );
        for (name, offered, admitted, colour) in [
            ("clients", offered.clients, admitted.clients, CLIENTS_COLOUR),
            ("flood", offered.flood, admitted.flood, DIM),
        ] {
            text.push_str(&self.row(name, offered, admitted, |bar| self.paint(colour, bar)));
        }
        text.push_str(&self.fleet_row(offered.total(), admitted.total()));
        let _written = if moment.is_flooded {
            writeln!(text, "\n✗ a flood from random sources has begun")
        } else {
            writeln!(text, "\nthe hosts learn the rates of {CLIENTS} clients")
        };
        text
    }

    fn header(&self) -> String {
        let header = format!(
            "{:<10}{:>11}{:>12}   share of the budget",
            "", "offered/s", "admitted/s"
        );
        self.paint(DIM, header)
    }

    fn fleet_row(&self, offered: f64, admitted: f64) -> String {
        let colour = if admitted > self.rate * ALARM {
            RED
        } else {
            GREEN
        };
        self.row("fleet", offered, admitted, |bar| self.paint(colour, bar))
    }

    fn row(
        &self,
        name: &str,
        offered: f64,
        admitted: f64,
        paint: impl FnOnce(String) -> String,
    ) -> String {
        let share = admitted / self.rate;
        format!(
            "{name:<10}{:>11}{:>12}   {} {:>4.0} %\n",
            thousands(offered),
            thousands(admitted),
            paint(bar(share, BAR_CELLS)),
            share * 100.0,
        )
    }

    fn named(&self, hosts: &[usize]) -> String {
        let names = hosts.iter().map(|host| self.names[*host].as_str());
        names.collect::<Vec<_>>().join(", ")
    }

    fn news(&self, moment: &Moment<'_>) -> String {
        let Some(event) = moment.event else {
            return String::new();
        };
        match &event.what {
            TimelineEvent::Began { hosts, .. } => {
                format!(
                    "✗ the leader's daemon, on {}, was killed (SIGKILL)",
                    self.named(hosts)
                )
            }
            TimelineEvent::Ended { hosts, .. } => {
                format!("✓ the daemon on {} runs again", self.named(hosts))
            }
            TimelineEvent::Shaped { .. } => String::new(),
        }
    }
}

fn flood_line(moment: &flood::Moment) -> String {
    let flood::Moment {
        offered, admitted, ..
    } = *moment;
    let label = if moment.is_flooded { "flood" } else { "calm" };
    let mut line = format!("{:>5.1} s  {label:<6}", moment.elapsed.as_secs_f64());
    for (name, offered, admitted) in [
        ("clients", offered.clients, admitted.clients),
        ("flood", offered.flood, admitted.flood),
        ("fleet", offered.total(), admitted.total()),
    ] {
        let _written = write!(
            line,
            " | {name} {:>6} -> {:>6}",
            thousands(offered),
            thousands(admitted)
        );
    }
    line + "\n"
}

fn leader<'a>(moment: &'a Moment<'_>) -> (&'a str, u64) {
    moment
        .leader
        .map_or(("-", 0), |leader| (&leader.name, leader.term))
}

fn totals(moment: &Moment<'_>) -> (f64, f64) {
    (moment.offered.iter().sum(), moment.admitted.iter().sum())
}
