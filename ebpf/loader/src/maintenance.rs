//! Regular maintenance, which keeps wrapping timestamps from becoming ambiguous.
//!
//! Each call settles some idle buckets and sweeps some lines of the key table. At ten calls a second, a round
//! through the table takes an hour; two days would be enough.

use std::os::fd::AsFd as _;

use weir_abi::{
    InstallHeader, InstallRequest, KeyLine, Operation, SweepRequest, bytes_of, from_bytes,
};

use crate::{
    error::DataplaneError,
    programs::Programs,
    requests::{self, Target, not_decided},
    slots::Slots,
    sys,
};

/// Number of calls for a complete round through the key table: an hour of ticks.
const CALLS_PER_SWEEP: u32 = 36_000;
/// Weight of one call in the estimate of the table's load.
const LOAD_WEIGHT: f64 = 1.0 / 64.0;

/// The positions from which the next call continues.
#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    next_line: u32,
    next_limit: usize,
    load: f64,
}

impl Maintenance {
    /// Returns the estimated part of the key table's slots that are in use, from 0 to 1.
    pub(crate) const fn key_load(&self) -> f64 {
        self.load
    }

    /// Settles the next buckets.
    pub(crate) fn settle_some(
        &mut self,
        slots: &Slots,
        programs: &Programs,
    ) -> Result<(), DataplaneError> {
        let requests: Vec<InstallRequest> = slots
            .active()
            .skip(self.next_limit)
            .take(InstallHeader::MAX_COUNT)
            .map(|(limit, bucket)| Target::of(limit, bucket).request(Operation::Settle))
            .collect();
        self.next_limit = if requests.len() < InstallHeader::MAX_COUNT {
            0
        } else {
            self.next_limit + requests.len()
        };
        requests::run(programs.install.as_fd(), &requests).map(drop)
    }

    /// Sweeps the next lines of a key table with this number of lines.
    pub(crate) fn sweep_some(
        &mut self,
        key_lines: u32,
        programs: &Programs,
    ) -> Result<(), DataplaneError> {
        let lines = (key_lines / CALLS_PER_SWEEP).clamp(4, SweepRequest::MAX_LINES);
        let lines = lines.min(key_lines - self.next_line);
        let request = SweepRequest::new(self.next_line, lines);
        let mut data = bytes_of(&request).to_vec();
        let swept = sys::test_run(programs.sweep.as_fd(), &mut data).map_err(|source| {
            DataplaneError::System {
                what: "test-run of the sweep program",
                source,
            }
        })?;
        let answer = from_bytes::<SweepRequest>(&data);
        let (true, Some(answer)) = (swept == lines, answer) else {
            return Err(not_decided(&format!("{swept} of {lines} lines")));
        };
        let seen = f64::from(lines) * KeyLine::SLOTS as f64;
        let found = f64::from(answer.busy) / seen;
        self.load += (found - self.load) * LOAD_WEIGHT;
        self.next_line = (self.next_line + lines) % key_lines;
        Ok(())
    }
}
