//! The file from which the next process tells the time until it has a median.

use std::{path::Path, time::Duration};

use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::timeout};
use weir_model::{clock::FleetClock, time::millis};
use weir_system::saved::SavedJson;

use crate::boot_time;

const FILE: &str = "clock.json";
/// The version of the file's format.
const VERSION: u32 = 1;
/// The pause between two writes of an unchanged clock. An estimate after a power cut is behind by this much more.
const PERIOD: Duration = Duration::from_secs(60);
/// A larger step of the median is written at once. Smaller ones wait for the next write.
const MAX_UNSAVED_STEP_MS: u64 = 500;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Content {
    /// `None` if the kernel does not tell it. The next process then assumes a reboot.
    boot_id: Option<String>,
    /// The reading of the boot clock at the write, in milliseconds.
    written_at_ms: u64,
    clock: FleetClock,
}

/// The file in a state directory.
pub(crate) struct File {
    file: SavedJson<Content>,
    boot_id: Option<String>,
}

impl File {
    pub(crate) fn new(state_dir: &Path) -> Self {
        Self {
            file: SavedJson::new(state_dir.join(FILE), "the time of the fleet", VERSION),
            boot_id: weir_system::boot_id(),
        }
    }

    /// Returns the saved clock as of this boot.
    pub(crate) fn read(&self) -> FleetClock {
        self.read_at(boot_time())
    }

    fn read_at(&self, boot: Duration) -> FleetClock {
        let Some(content) = self.file.read() else {
            return FleetClock::Unknown;
        };
        let written_at = Duration::from_millis(content.written_at_ms);
        match self.boot_id.is_some() && content.boot_id == self.boot_id {
            true => content.clock,
            false => content.clock.after_reboot(written_at, boot),
        }
    }

    /// Writes the clock after each change, and with each [`PERIOD`] if its time runs on.
    pub(crate) async fn keep(self, mut changes: watch::Receiver<FleetClock>) {
        let (contents, due) = watch::channel(None);
        tokio::spawn(self.file.save_each(due));
        loop {
            let has_changed = timeout(PERIOD, changes.changed()).await.is_ok();
            let clock = *changes.borrow_and_update();
            let boot = boot_time();
            if clock.at(boot).is_some() || has_changed && clock == FleetClock::Own {
                contents.send_replace(Some(Content {
                    boot_id: self.boot_id.clone(),
                    written_at_ms: millis(boot),
                    clock,
                }));
            }
        }
    }
}

/// Returns true if a change of the clock has to be written at once.
pub(crate) fn differs(before: FleetClock, after: FleetClock) -> bool {
    match (before, after) {
        (FleetClock::Median(before), FleetClock::Median(after)) => {
            before.abs_diff(after) > MAX_UNSAVED_STEP_MS
        }
        _ => before != after,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAVED: &str =
        r#"{"version":1,"boot_id":"one","written_at_ms":9000,"clock":{"median":500000}}"#;

    fn decode(boot_id: Option<&str>, text: &str) -> Option<FleetClock> {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join(FILE), text).unwrap();
        let file = File {
            boot_id: boot_id.map(str::to_owned),
            ..File::new(directory.path())
        };
        Some(file.read_at(Duration::from_secs(2))).filter(|clock| *clock != FleetClock::Unknown)
    }

    #[test]
    fn a_saved_median_holds_only_within_its_boot() {
        let estimate = Some(FleetClock::Estimate(507_000));
        assert_eq!(
            decode(Some("one"), SAVED),
            Some(FleetClock::Median(500_000))
        );
        assert_eq!(decode(Some("two"), SAVED), estimate);
        assert_eq!(decode(None, &SAVED.replace("\"one\"", "null")), estimate);
    }

    #[test]
    fn a_short_or_newer_file_is_not_used() {
        let short = (0..SAVED.len()).map(|length| SAVED[..length].to_owned());
        for text in short.chain([SAVED.replace(":1,", ":2,")]) {
            assert_eq!(decode(Some("one"), &text), None, "{text}");
        }
    }
}
