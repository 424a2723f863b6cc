//! Reads the bouncer's lines in a thread, so that they gather while a batch is stored.

use std::{
    io::{self, BufRead, Read as _},
    sync::mpsc::{Receiver, sync_channel},
    thread,
    time::Instant,
};

use weir_proto::bans::MAX_BANS;

use super::decision::{Decision, Skipped};

/// Maximum length of a line. A longer one is skipped.
const MAX_LINE_BYTES: usize = 64 << 10;
/// Maximum number of lines that wait. Then the bouncer has to wait.
const MAX_WAITING_LINES: usize = MAX_BANS;

/// A line that is not blank.
pub(super) struct Line {
    /// Its number, from 1.
    pub(super) number: u64,
    pub(super) read_at: Instant,
    pub(super) decision: Result<Decision, Skipped>,
}

/// Returns the lines of standard input. The channel closes at its end, or after an error.
pub(super) fn lines() -> Receiver<io::Result<Line>> {
    let (sender, lines) = sync_channel(MAX_WAITING_LINES);
    thread::spawn(move || {
        let send = |line| sender.send(Ok(line)).is_ok();
        if let Err(error) = read(io::stdin().lock(), send) {
            let _ended = sender.send(Err(error));
        }
    });
    lines
}

/// Passes each line to `take`, until that returns false.
fn read(mut input: impl BufRead, mut take: impl FnMut(Line) -> bool) -> io::Result<()> {
    let mut bytes = Vec::new();
    for number in 1.. {
        bytes.clear();
        let mut bounded = input.by_ref().take(MAX_LINE_BYTES as u64);
        let length = bounded.read_until(b'\n', &mut bytes)?;
        let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
        let decision = match length {
            0 => break,
            MAX_LINE_BYTES if !bytes.ends_with(b"\n") => {
                input.skip_until(b'\n')?;
                Err(Skipped::TooLong(MAX_LINE_BYTES))
            }
            _ if text.trim_ascii().is_empty() => continue,
            _ => Decision::parse(text),
        };
        let read_at = Instant::now();
        if !take(Line {
            number,
            read_at,
            decision,
        }) {
            break;
        }
    }
    Ok(())
}
