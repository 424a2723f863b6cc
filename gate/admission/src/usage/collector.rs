//! Turns the tallies into lines, at the end of each interval, and writes the marks.

use std::{
    io,
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError},
    },
};

use weir_model::{
    time::Utc,
    usage::{Data, Record, Sums},
};

use super::{
    account::Account,
    first_lines::quarter,
    tally::{Accounts, Tallies, present_interval},
    writer::Writer,
};

/// The size from which lines are passed to the writer, which appends them with one call and syncs the file.
const BATCH_BYTES: usize = 1 << 20;

/// The time without a line after which a source writes the mark `alive`.
const MAX_SILENCE_S: u64 = 600;

/// A reason to collect before the end of the interval.
pub(super) enum Signal {
    Flush,
    /// A call of this encoded account was admitted, and is recorded later.
    Announce(Box<[u8]>),
    Close,
}

pub(super) struct Collector {
    tallies: Arc<Tallies>,
    writer: Writer,
    source: String,
    /// Lost lines use up their ids, so that readers find the gap.
    last_id: u64,
    /// The start of the last line's interval.
    last_interval: u64,
    /// The encoded account for marks. It is one with usage, since older readers make a row for it.
    last_account: Option<Box<[u8]>>,
}

impl Collector {
    pub(super) fn new(tallies: Arc<Tallies>, writer: Writer) -> io::Result<Self> {
        let mut name = [0; size_of::<u64>()];
        aws_lc_rs::rand::fill(&mut name)
            .map_err(|_| io::Error::other("the system has no random numbers"))?;
        Ok(Self {
            tallies,
            writer,
            source: format!("/weir/gate/{:016x}", u64::from_ne_bytes(name)),
            last_id: 0,
            last_interval: 0,
            last_account: None,
        })
    }

    pub(super) fn run(mut self, signals: &Receiver<Signal>) {
        loop {
            let (present, _) = present_interval();
            self.begin_interval(present);
            let (next, time_left) = present_interval();
            if next != present {
                continue;
            }
            match signals.recv_timeout(time_left) {
                Err(RecvTimeoutError::Timeout) => {}
                Ok(Signal::Flush) => self.collect(None),
                Ok(Signal::Announce(account)) => self.announce(present_interval().0, account),
                Ok(Signal::Close) | Err(RecvTimeoutError::Disconnected) => {
                    self.collect(None);
                    return self.mark(present_interval().0, Record::CLOSED);
                }
            }
        }
    }

    fn begin_interval(&mut self, present: u64) {
        self.collect(Some(present));
        if present.abs_diff(self.last_interval) >= MAX_SILENCE_S {
            self.mark(present, Record::ALIVE);
        }
    }

    /// Writes a mark, unless this quarter of an hour has a line.
    fn announce(&mut self, present: u64, account: Box<[u8]>) {
        self.collect(Some(present));
        self.last_account.get_or_insert(account);
        if quarter(present) != quarter(self.last_interval) {
            self.mark(present, Record::ALIVE);
        }
    }

    fn collect(&mut self, except: Option<u64>) {
        for (start, accounts) in self.tallies.take(except) {
            self.write(start, accounts, None);
        }
    }

    /// Writes a mark, unless the source has had no usage. All earlier intervals must have been collected.
    fn mark(&mut self, present: u64, mark: &str) {
        if let Some(account) = self.last_account.take() {
            self.write(present, [(account, Sums::default())].into(), Some(mark));
        }
    }

    fn write(&mut self, interval: u64, accounts: Accounts, mark: Option<&str>) {
        self.last_interval = interval;
        let time = format!("{}Z", Utc(interval));
        let mut accounts = accounts.into_iter();
        while accounts.len() > 0 {
            let mut lines = Vec::new();
            let mut requests = 0;
            while lines.len() < BATCH_BYTES
                && let Some((key, sums)) = accounts.next()
            {
                let account = Account::decode(self.last_account.insert(key));
                self.last_id += 1;
                let record = Record {
                    specversion: Record::SPEC_VERSION.into(),
                    kind: Record::TYPE.into(),
                    source: self.source.as_str().into(),
                    id: self.last_id.to_string().into(),
                    time: time.as_str().into(),
                    subject: account.customer.into(),
                    weirformat: Some(Record::FORMAT),
                    weirmark: mark.map(Into::into),
                    data: Data {
                        route: account.route.into(),
                        plan: account.plan.map(Into::into),
                        sums,
                        lacks_outcomes: false,
                    },
                };
                // Texts and numbers always fit into memory.
                let _ = serde_json::to_writer(&mut lines, &record);
                lines.push(b'\n');
                requests += sums.requests;
            }
            self.writer.append(&lines, requests);
        }
    }
}

#[cfg(test)]
mod tests {
    use weir_system::log_file::LogFile;

    use super::*;

    #[test]
    fn marks_follow_ten_silent_minutes_and_a_ticket_in_a_quarter_without_lines() {
        const HOUR: u64 = 3_600;
        let writer = Writer::start(LogFile::open("/dev/full".as_ref()).unwrap()).unwrap();
        let mut collector = Collector::new(Arc::new(Tallies::new(1)), writer).unwrap();
        let account = |customer: &str| Box::from(customer.as_bytes());
        collector.begin_interval(HOUR);
        collector.write(HOUR, [(account("acme"), Sums::REFUSAL)].into(), None);
        for second in (10..=1_790).step_by(10) {
            collector.begin_interval(HOUR + second);
        }
        collector.announce(HOUR + 1_790, account("other"));
        collector.announce(HOUR + 1_810, account("other"));

        let mut printed = Vec::new();
        collector.writer.backlog.print(&mut printed).unwrap();
        let lines = str::from_utf8(&printed).unwrap().lines().map(|line| {
            let record: Record<'_> = serde_json::from_str(line).unwrap();
            assert_eq!((&*record.subject, record.weirformat), ("acme", Some(2)));
            let mark = record.weirmark.unwrap_or("-".into());
            format!(
                "{} {} {mark} {}",
                record.id,
                &record.time[11..],
                record.data.sums.refused
            )
        });
        assert_eq!(
            Vec::from_iter(lines),
            [
                "1 01:00:00Z - 1",
                "2 01:10:00Z alive 0",
                "3 01:20:00Z alive 0",
                "4 01:30:10Z alive 0"
            ]
        );
    }
}
