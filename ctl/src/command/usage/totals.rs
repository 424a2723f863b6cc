//! Reads usage records line by line, and adds them up.

use std::{
    collections::BTreeMap,
    io::{self, BufRead, Read as _},
};

use foldhash::HashMap;
use serde::Serialize;
use weir_model::usage::{Record, Sums};

use super::ids::Ids;
use crate::{cli::Month, log_time::Time};

/// Maximum length of a line. A longer one is skipped.
const MAX_LINE_BYTES: usize = 1 << 20;

/// Maximum length of a parser's message, which may quote the line. The rest is left out.
const MAX_REASON_BYTES: usize = 120;

/// The values by which usage is summed.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub(super) struct Account {
    pub(super) customer: String,
    pub(super) plan: Option<String>,
    pub(super) route: String,
}

/// The numbers of lines, by their treatment.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Lines {
    pub(super) counted_lines: u64,
    pub(super) lines_of_other_months: u64,
    pub(super) repeated_lines: u64,
    pub(super) broken_lines: u64,
}

#[derive(Default)]
pub(super) struct Totals {
    pub(super) month: Option<Month>,
    pub(super) accounts: HashMap<Account, Sums>,
    /// The ids of each source, in all months.
    pub(super) sources: BTreeMap<String, Ids>,
    pub(super) lines: Lines,
    /// The account of the last record. Its buffers serve the next one.
    account: Account,
    /// The last valid time, with its month. All records of an interval have the same.
    time: Option<(String, Month)>,
}

impl Totals {
    pub(super) fn new(month: Option<Month>) -> Self {
        Self {
            month,
            ..Self::default()
        }
    }

    pub(super) fn has_records(&self) -> bool {
        !self.sources.is_empty()
    }

    /// Adds the records of a file. It calls `skip` with the number of each line that it skips, and the reason.
    pub(super) fn read(
        &mut self,
        mut file: impl BufRead,
        mut skip: impl FnMut(u64, &str),
    ) -> io::Result<()> {
        check_encoding(file.fill_buf()?)?;
        let mut line = Vec::new();
        for number in 1.. {
            line.clear();
            if file
                .by_ref()
                .take(MAX_LINE_BYTES as u64)
                .read_until(b'\n', &mut line)?
                == 0
            {
                break;
            }
            let added = if line.len() == MAX_LINE_BYTES && !line.ends_with(b"\n") {
                file.skip_until(b'\n')?;
                Err(format!("it has more than {MAX_LINE_BYTES} bytes"))
            } else {
                self.add(&line)
            };
            match added {
                Ok(true) => {}
                Ok(false) => {
                    self.lines.repeated_lines += 1;
                    skip(number, "an earlier line has the same source and id");
                }
                Err(reason) => {
                    self.lines.broken_lines += 1;
                    skip(
                        number,
                        &reason[..reason.floor_char_boundary(MAX_REASON_BYTES)],
                    );
                }
            }
        }
        Ok(())
    }

    /// Adds one line. Returns false if it repeats an id, and the reason if it is broken.
    fn add(&mut self, line: &[u8]) -> Result<bool, String> {
        let text = str::from_utf8(line).map_err(|_| "it is not UTF-8")?;
        // A power cut can leave zeros in a file.
        let text = text.trim_start_matches(['\u{feff}', '\0']).trim();
        if text.is_empty() {
            return Ok(true);
        }
        let record: Record<'_> =
            serde_json::from_str(text).map_err(|error| match error.is_eof() {
                true => "it is cut off".to_owned(),
                false => error
                    .to_string()
                    .replace(" at line 1 column ", " at column "),
            })?;
        if record.kind != Record::TYPE {
            return Err(format!("its type is not {}", Record::TYPE));
        }
        let id = record.id.parse().map_err(|_| "its id is not a number")?;
        let month = self
            .month_of(&record.time)
            .ok_or("its time is not like 2026-12-26T10:15:20Z")?;
        let ids = match self.sources.get_mut(&*record.source) {
            Some(ids) => ids,
            None => self.sources.entry(record.source.into()).or_default(),
        };
        if !ids.insert(id) {
            return Ok(false);
        }
        if self.month.is_some_and(|wanted| wanted != month) {
            self.lines.lines_of_other_months += 1;
            return Ok(true);
        }
        (*record.subject).clone_into(&mut self.account.customer);
        (*record.data.route).clone_into(&mut self.account.route);
        self.account.plan = record.data.plan.map(Into::into);
        match self.accounts.get_mut(&self.account) {
            Some(sums) => *sums += record.data.sums,
            None => drop(self.accounts.insert(self.account.clone(), record.data.sums)),
        }
        self.lines.counted_lines += 1;
        Ok(true)
    }

    /// Returns the month of a record's time; `None` if it is no time.
    fn month_of(&mut self, time: &str) -> Option<Month> {
        if let Some((last, month)) = &self.time
            && last == time
        {
            return Some(*month);
        }
        let month = Month(Time::parse(time)?.month);
        self.time = Some((time.to_owned(), month));
        Some(month)
    }
}

/// Refuses a file of which no line could be read, since the sums of the other files would look complete.
fn check_encoding(start: &[u8]) -> io::Result<()> {
    Err(io::Error::other(match start {
        [0x1f, 0x8b, ..] => "it is compressed; use `zcat -f FILES | weir usage -`",
        [0x28, 0xb5, 0x2f, 0xfd, ..]
        | [0xfd, b'7', b'z', ..]
        | [b'B', b'Z', b'h', ..]
        | [b'P', b'K', 3, 4, ..] => "it is compressed; unpack it first",
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [b'{', 0, b'"', ..] | [0, b'{', 0, ..] => {
            "it is UTF-16; save it as UTF-8"
        }
        _ if start.contains(&b'\r') && !start.contains(&b'\n') => {
            "its lines end with carriage returns; save it with newlines"
        }
        _ => return Ok(()),
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_whole_record_counts_once_and_each_other_line_is_named() {
        for seed in 0..100 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut file = Vec::new();
            let mut whole = BTreeMap::new();
            let mut expected = Vec::new();
            for number in 1..60 {
                let (source, id) = (random.choice(["a", "b"]).unwrap(), random.u64(1..30));
                let time = if id < 20 {
                    "2026-12-31T23:59:50Z"
                } else {
                    "2027-01-01T00:00:00Z"
                };
                let data = json!({"route": "chat", "requests": id, "failed": 0, "refused": 0, "cost": 0, "tokens": 0, "estimated_tokens": 0});
                let line = json!({"specversion": "1.0", "type": "weir.usage", "source": source, "id": id.to_string(), "time": time, "subject": "é\"\n", "data": data}).to_string();
                let length = random.usize(1..4 * line.len()).min(line.len());
                file.extend(&line.as_bytes()[..length]);
                file.extend(random.choice(["\n", "\r\n"]).unwrap().bytes());
                if length < line.len() || whole.insert((source, id), id).is_some() {
                    expected.push(number);
                }
            }
            let mut totals = Totals::new("2026-12".parse().ok());
            let mut skipped = Vec::new();
            totals
                .read(&*file, |number, _| skipped.push(number))
                .unwrap();
            assert_eq!(skipped, expected, "seed {seed}");
            let sum: u64 = whole.values().filter(|id| **id < 20).sum();
            assert!(
                totals.accounts.values().map(|sums| sums.requests).eq([sum]),
                "seed {seed}"
            );
        }
    }
}
