//! Readable summary of the demonstration.

use weir_plot::thousands;

use super::{figures::Figures, flood::CLIENTS, limit::RATE};
use crate::finding::Finding;

/// Returns the summary.
pub(crate) fn write(figures: &Figures) -> String {
    let (judged, timing) = (&figures.judgement, &figures.timing);
    let hosts = judged.phases.first().map_or(0, |phase| phase.optimum.len());
    let mut text = format!(
        "\n{hosts} hosts shared one budget of {} packets/s. Clients offered {}; {} came through.\n\n",
        thousands(RATE),
        thousands(judged.offered),
        thousands(judged.admitted),
    );
    text.extend(figures.findings().iter().map(Finding::line));
    if !figures.kept_pace() {
        text += &format!(
            "\n  ~ This machine was too busy: in the worst seconds, the clients sent {:.1} % of their \
             packets,\n    and a daemon waited {} ms for a processor.\n    Figures that depend on time cannot fail in this run. Run it again when \
             nothing else runs.\n",
            figures.lowest_pace * 100.0,
            figures.longest_cpu_wait.as_millis()
        );
    }
    text += &format!(
        "\n  {:<12}{:>13}{:>13}   admitted by each host, packets/s\n",
        "split, %", "utilisation", "followed in"
    );
    let moves = judged.shifts.iter().map(|shift| {
        let ticks = shift.ticks;
        ticks.map_or("never".to_owned(), |ticks| format!("{ticks:.1} ticks"))
    });
    for (phase, followed) in judged
        .phases
        .iter()
        .zip(["-".to_owned()].into_iter().chain(moves))
    {
        let part = phase.utilisation;
        let part = part.map_or("not judged".to_owned(), |part| {
            format!("{:.1} %", part * 100.0)
        });
        let admitted = phase.admitted.iter();
        let admitted = admitted.map(|&rate| format!(" {:>7}", thousands(rate)));
        let admitted = admitted.collect::<String>();
        text += &format!("  {:<12}{part:>13}{followed:>13} {admitted}\n", phase.label);
    }
    text += &format!(
        "\n  The leader changed {} time(s). A tick is {} ms, a grant lives {} s.\n  \
         ZooKeeper's session is {} s (the shortest that this server grants).\n",
        judged.leader_changes,
        timing.tick.as_millis(),
        timing.lease.as_secs_f64(),
        timing.session.as_secs_f64(),
    );
    text += &flood(figures);
    text + &format!(
        "\n  plot: {}   ({:.0} s in all)\n",
        figures.plot.display(),
        figures.wall_seconds,
    )
}

/// Returns the part about the flood.
fn flood(figures: &Figures) -> String {
    let flood = &figures.flood;
    let mut text = format!(
        "\nThen, with prefer = \"known\", {CLIENTS} clients offered {} packets/s and random sources {}. \
         Of that flood, {:.0} % came through.\n\n",
        thousands(flood.offered.clients),
        thousands(flood.offered.flood),
        flood.passed().flood * 100.0,
    );
    text.extend(figures.flood_findings().iter().map(Finding::line));
    if !figures.flood_kept_pace() {
        text += &format!(
            "\n  ~ This machine was too busy in the flood: the senders sent {:.1} % of their packets,\n    \
             and a daemon waited {} ms for a processor.\n",
            flood.pace * 100.0,
            figures.longest_cpu_wait_in_flood.as_millis()
        );
    }
    text
}
