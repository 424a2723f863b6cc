//! The instructions of the gate for a request, and their recorded bounds.

use std::path::Path;

use anyhow::Result;
use weir_bench_servers::{Programs, callgrind::Counter};

use crate::{
    backend::Backend, case::Case, issuer::Issuer, load::Load, proxies::start_counted_gate,
};

/// The most instructions that a request may take in a release build for x86-64. Each bound is about a tenth above its
/// count. The other cases depend on the sizes of reads, or on the processor's instructions for cryptography.
pub(crate) const BOUNDS: [(Case, f64); 6] = [
    (Case::Http1, 32_000.0),
    (Case::Limited, 45_500.0),
    (Case::Refused, 27_500.0),
    (Case::Post, 52_000.0),
    (Case::Chunked, 64_000.0),
    (Case::Browser, 92_000.0),
];

/// Number of counted requests on each connection.
const REQUESTS_EACH: usize = 50;

/// Returns the mean for a request. Callgrind writes its profile to `counts`, with the extension `1`.
pub(crate) async fn count(
    programs: &Programs,
    issuer: &Issuer,
    case: Case,
    counts: &Path,
) -> Result<f64> {
    let backend = Backend::start(programs, case.content()).await?;
    let gate = start_counted_gate(programs, issuer, case, backend.port, counts).await?;
    let load = Load {
        case,
        port: gate.port,
        issuer,
    };
    load.complete(2)?;
    let mut counter = Counter::start(gate.process.id(), counts)?;
    let requests = load.complete(REQUESTS_EACH)?;
    Ok(counter.take()?.instructions / requests as f64)
}
