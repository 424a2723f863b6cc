//! Notices about files whose latest edit is not in force.

use maud::{Markup, html};
use weir_model::{names::printable, time::millis};
use weir_system::rejections;
use weir_traffic::figures::{Gate, RejectedFile};

/// Maximum number of notices about the files of a fleet's gates. `weir status` has the others.
const MAX_NOTICES: usize = 3;

/// Returns the files whose latest edit this process has rejected.
#[must_use]
pub fn rejected_files() -> Vec<RejectedFile> {
    let files = rejections::rejected().map(|(file, rejection)| RejectedFile {
        file,
        problem: rejection.problem,
        since_ms: millis(rejection.since.elapsed()),
    });
    files.collect()
}

/// Returns the notices for this process, and for those among `gates` that run beside a node.
pub(crate) fn notices(gates: &[Gate]) -> Markup {
    let of_fleet = gates.iter().filter(|gate| !gate.node.is_empty());
    let of_fleet = of_fleet.flat_map(|gate| {
        gate.rejected_files
            .iter()
            .map(move |file| (&gate.node, file))
    });
    html! {
        @for file in &rejected_files() { (notice("", file)) }
        @for (node, file) in of_fleet.take(MAX_NOTICES) { (notice(&format!(" on {node}"), file)) }
    }
}

fn notice(place: &str, rejected: &RejectedFile) -> Markup {
    html! {
        p.notice.bad { code { (printable(&rejected.file)) } (printable(place)) " was rejected, and is not in force: " (printable(&rejected.cause())) }
    }
}
