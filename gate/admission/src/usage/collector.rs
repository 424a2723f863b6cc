//! Turns the tallies into lines, at the end of each interval.

use std::{
    io,
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError},
    },
};

use weir_model::{
    time::Utc,
    usage::{Data, Record},
};

use super::{
    account::Account,
    tally::{Accounts, Tallies, present_interval},
    writer::Writer,
};

/// The size from which lines are passed to the writer, which appends them with one call and syncs the file.
const BATCH_BYTES: usize = 1 << 20;

/// A reason to collect before the end of the interval.
pub(super) enum Signal {
    Full,
    Close,
}

pub(super) struct Collector {
    tallies: Arc<Tallies>,
    writer: Writer,
    source: String,
    /// Lost lines use up their ids, so that readers find the gap.
    last_id: u64,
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
        })
    }

    pub(super) fn run(mut self, signals: &Receiver<Signal>) {
        loop {
            let (present, _) = present_interval();
            self.collect(Some(present));
            let (next, time_left) = present_interval();
            if next != present {
                continue;
            }
            match signals.recv_timeout(time_left) {
                Err(RecvTimeoutError::Timeout) => {}
                Ok(Signal::Full) => self.collect(None),
                Ok(Signal::Close) | Err(RecvTimeoutError::Disconnected) => {
                    return self.collect(None);
                }
            }
        }
    }

    fn collect(&mut self, except: Option<u64>) {
        for (start, accounts) in self.tallies.take(except) {
            self.write(&format!("{}Z", Utc(start)), accounts);
        }
    }

    fn write(&mut self, time: &str, accounts: Accounts) {
        let mut accounts = accounts.into_iter();
        while accounts.len() > 0 {
            let mut lines = Vec::new();
            let mut requests = 0;
            while lines.len() < BATCH_BYTES
                && let Some((key, sums)) = accounts.next()
            {
                let Account {
                    customer,
                    plan,
                    route,
                    ..
                } = Account::decode(&key);
                self.last_id += 1;
                let record = Record {
                    specversion: Record::SPEC_VERSION.into(),
                    kind: Record::TYPE.into(),
                    source: self.source.as_str().into(),
                    id: self.last_id.to_string().into(),
                    time: time.into(),
                    subject: customer.into(),
                    data: Data {
                        route: route.into(),
                        plan: plan.map(Into::into),
                        sums,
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
