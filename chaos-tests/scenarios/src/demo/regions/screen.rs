//! The transcript on standard error: commands with their real output, and the traffic of each region.

use std::{
    env,
    io::{IsTerminal as _, stderr},
    process::Output,
    time::Duration,
};

use anyhow::{Result, ensure};
use weir_plot::thousands;

use crate::{
    clock,
    demo::live::{BAR_CELLS, BOLD, DIM, GREEN, HOST_COLOURS, RESET},
    interrupt,
    text::bar,
    world::{
        Load, Region, World,
        limits::{PACKETS, REQUESTS},
    },
};

/// Time for reading a part before the next one begins.
const READING_PAUSE: Duration = Duration::from_millis(1_500);
/// Time between two views of the traffic.
const FRAME: Duration = Duration::from_millis(250);

pub(super) struct Screen {
    is_terminal: bool,
    has_colours: bool,
}

impl Screen {
    pub(super) fn new() -> Self {
        let is_terminal = stderr().is_terminal();
        Self {
            is_terminal,
            has_colours: is_terminal && env::var_os("NO_COLOR").is_none(),
        }
    }

    /// Begins a part.
    pub(super) fn title(&self, text: &str) -> Result<()> {
        clock::wait_until(clock::boot_time() + READING_PAUSE)?;
        eprintln!("\n{}\n", self.paint(BOLD, text));
        Ok(())
    }

    pub(super) fn remark(&self, text: &str) {
        eprintln!("{}\n", self.paint(GREEN, text));
    }

    pub(super) fn file(&self, name: &str, text: &str) {
        eprintln!("{}", self.paint(DIM, &format!("# {name}\n{text}")));
    }

    /// Runs and shows a command that must succeed.
    pub(super) fn command(&self, world: &World, region: Region, words: &str) -> Result<()> {
        let Output {
            status,
            stdout,
            stderr,
        } = self.enter(world, region, words)?;
        eprintln!("{}", String::from_utf8_lossy(&[stdout, stderr].concat()));
        ensure!(status.success(), "`weir {words}` failed in {region}");
        Ok(())
    }

    /// Runs `weir status`, and shows its output from the table of regions on.
    pub(super) fn status(&self, world: &World, region: Region) -> Result<()> {
        let output = self.enter(world, region, "status")?;
        let text = String::from_utf8_lossy(&output.stdout);
        eprintln!("…{}", &text[text.find("\nREGION").unwrap_or(0)..]);
        Ok(())
    }

    fn enter(&self, world: &World, region: Region, words: &str) -> Result<Output> {
        let prompt = self.paint(
            HOST_COLOURS[region as usize],
            &format!("{}#", world.site(region).name),
        );
        eprintln!("{prompt} {}", self.paint(BOLD, &format!("weir {words}")));
        let output = world.weir(region, words)?.output()?;
        interrupt::check()?;
        Ok(output)
    }

    /// Shows the admitted traffic for a while: redrawn in place on a terminal, and otherwise once at the end.
    pub(super) fn traffic(
        &self,
        load: &Load,
        cut_off: Option<Region>,
        length: Duration,
    ) -> Result<()> {
        let end = clock::boot_time() + length;
        while self.is_terminal && clock::boot_time() < end {
            let picture = self.picture(load, cut_off);
            eprint!("{picture}");
            clock::wait_until(clock::boot_time() + FRAME)?;
            eprint!("\x1b[{}A", picture.lines().count());
        }
        clock::wait_until(end)?;
        eprintln!("{}", self.picture(load, cut_off));
        Ok(())
    }

    fn picture(&self, load: &Load, cut_off: Option<Region>) -> String {
        let bins = Load::recent();
        let packets = Region::ALL.map(|region| load.packet_rate(region, &bins));
        let requests = Region::ALL.map(|region| load.request_rate(region, &bins));
        let row = |name: &str, colour: &str, packets: f64, requests: f64, note: &str| {
            let bar = self.paint(colour, &bar(packets / PACKETS.rate, BAR_CELLS));
            format!(
                "{name:<7}{bar}{:>11}{requests:>12.0}{note}\n",
                thousands(packets)
            )
        };
        let mut text = format!("       {:<BAR_CELLS$}  packets/s  requests/s\n", "admitted");
        for (index, region) in Region::ALL.into_iter().enumerate() {
            let note = if cut_off == Some(region) {
                "  cut off"
            } else {
                ""
            };
            text += &row(
                region.name(),
                HOST_COLOURS[index],
                packets[index],
                requests[index],
                note,
            );
        }
        text += &row(
            "world",
            GREEN,
            packets.iter().sum(),
            requests.iter().sum(),
            "",
        );
        text + &row("limit", DIM, PACKETS.rate, REQUESTS.rate, "")
    }

    fn paint(&self, colour: &str, text: &str) -> String {
        match self.has_colours {
            true => format!("{colour}{text}{RESET}"),
            false => text.to_owned(),
        }
    }
}
