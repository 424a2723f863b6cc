//! The oldest release beside which this one runs. Older daemons lack rules that protect the budgets.

use alloc::vec::Vec;

/// The oldest release that may run in one fleet with this one.
pub const OLDEST_RELEASE: &str = "0.8.0";

/// Returns true if a version names a release before [`OLDEST_RELEASE`]. One in another form is of a later release.
#[must_use]
pub fn is_too_old(version: &str) -> bool {
    release(version).is_some_and(|found| Some(found) < release(OLDEST_RELEASE))
}

/// Parses the three numbers of a version such as `0.8.0+df983654`.
fn release(version: &str) -> Option<[u32; 3]> {
    let numbers = version.split(['+', '-']).next()?.split('.');
    let numbers: Option<Vec<u32>> = numbers.map(|number| number.parse().ok()).collect();
    numbers?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn releases_are_compared_by_their_numbers() {
        for old in ["0.1.0", "0.7.0+4f1a307c", "0.7.12-rc.1"] {
            assert!(is_too_old(old), "{old}");
        }
        let own = env!("CARGO_PKG_VERSION");
        for accepted in [own, "0.8.0+df983654", "0.10.0", "1.0.0", "", "0.7", "next"] {
            assert!(!is_too_old(accepted), "{accepted}");
        }
    }

    proptest! {
        #[test]
        fn any_suffix_leaves_the_release_unchanged(numbers in [0..12_u32, 0..12, 0..12], suffix in "[09.+é-]{0,11}") {
            let [major, minor, patch] = numbers;
            prop_assert_eq!(release(&format!("{major}.{minor}.{patch}+{suffix}")), Some(numbers));
            prop_assert!(release(&suffix).is_none() || suffix.matches('.').count() >= 2);
        }
    }
}
