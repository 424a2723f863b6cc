//! Requests to the kernel's `install` program.

use std::os::fd::BorrowedFd;

use weir_abi::{InstallHeader, InstallRequest, InstallStatus, Operation, bytes_of, from_bytes};
use weir_bucket::multiplier;
use weir_model::{Amount, LimitId, Nanos, Revision, Units, UnitsPerSecond};

use crate::{error::DataplaneError, slots::Bucket, sys};

/// The bucket to which a request applies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    pub(crate) limit: LimitId,
    pub(crate) revision: Revision,
    pub(crate) slot: u32,
}

impl Target {
    pub(crate) const fn of(limit: LimitId, bucket: Bucket) -> Self {
        Self {
            limit,
            revision: bucket.revision,
            slot: bucket.slot,
        }
    }

    /// Creates a request without a grant.
    pub(crate) fn request(self, operation: Operation) -> InstallRequest {
        InstallRequest {
            limit: self.limit.0,
            revision: u64::from(self.revision.0),
            slot: self.slot,
            operation: operation as u16,
            ..InstallRequest::default()
        }
    }

    /// Creates a request for this grant.
    pub(crate) fn grant(
        self,
        amount: Amount,
        floor: Amount,
        expires: Nanos,
    ) -> Result<InstallRequest, DataplaneError> {
        let most = Amount {
            rate: UnitsPerSecond::MAX,
            burst: Units::MAX,
        };
        if !amount.fits(most) || !floor.fits(most) {
            return Err(DataplaneError::AmountOutOfRange { limit: self.limit });
        }
        Ok(InstallRequest {
            rate_multiplier: multiplier(amount.rate.0),
            burst: amount.burst.0,
            floor_multiplier: multiplier(floor.rate.0),
            floor_burst: floor.burst.0,
            expires_ns: expires.0,
            ..self.request(Operation::Grant)
        })
    }
}

/// Runs the program on the requests, in batches of the maximum size. Returns them with their status.
pub(crate) fn run(
    program: BorrowedFd<'_>,
    requests: &[InstallRequest],
) -> Result<Vec<InstallRequest>, DataplaneError> {
    let mut decided = Vec::with_capacity(requests.len());
    for batch in requests.chunks(InstallHeader::MAX_COUNT) {
        let mut data = bytes_of(&InstallHeader::new(batch.len() as u32)).to_vec();
        for request in batch {
            data.extend_from_slice(bytes_of(request));
        }
        let count = sys::test_run(program, &mut data).map_err(|source| DataplaneError::System {
            what: "test-run of the install program",
            source,
        })?;
        if count as usize != batch.len() {
            let what = format!("{count} of {} requests", batch.len());
            return Err(not_decided(&what));
        }
        let answers = &data[size_of::<InstallHeader>()..];
        let (answers, _) = answers.as_chunks::<{ size_of::<InstallRequest>() }>();
        decided.extend(
            answers
                .iter()
                .filter_map(|bytes| from_bytes::<InstallRequest>(bytes)),
        );
    }
    Ok(decided)
}

/// Checks that every request ended with one of these statuses.
pub(crate) fn expect(
    decided: &[InstallRequest],
    expected: &[InstallStatus],
) -> Result<(), DataplaneError> {
    let odd = decided.iter().find(|request| {
        !InstallStatus::from_number(request.status).is_some_and(|status| expected.contains(&status))
    });
    match odd {
        None => Ok(()),
        Some(request) => {
            let status = InstallStatus::from_number(request.status);
            let limit = LimitId(request.limit);
            Err(not_decided(&format!("{status:?} for limit {limit}")))
        }
    }
}

pub(crate) fn not_decided(what: &str) -> DataplaneError {
    DataplaneError::NotDecided {
        what: what.to_owned(),
    }
}
