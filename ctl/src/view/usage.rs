//! The problems of gates that cannot write their usage records.

use std::collections::BTreeMap;

use weir_model::names::join_names;
use weir_traffic::figures::Figures;

/// Returns a problem for each cause. Gates with the same one share a line.
pub(crate) fn of_gates(figures: &Figures) -> impl Iterator<Item = String> {
    let mut causes = BTreeMap::<_, Vec<_>>::new();
    for gate in &figures.gates {
        if let Some(cause) = &gate.usage_problem {
            let host = Some(&*gate.node).filter(|name| !name.is_empty());
            causes.entry(cause).or_default().extend(host);
        }
    }
    causes.into_iter().map(|(cause, hosts)| {
        let of_hosts = join_names(hosts).map_or_else(String::new, |hosts| format!(" of {hosts}"));
        format!(
            "the gate{of_hosts} cannot write usage records: {cause}; they wait in memory, \
             so repair that before a stop or a reload"
        )
    })
}
