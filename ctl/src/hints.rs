//! The commands that messages suggest, if these are about one region of a world.

/// The starts of the suggestions that would reach another fleet without `--region`. A plain `apply FILE` and changes
/// of API keys are meant for the whole world.
const REGIONAL: &[&str] = &[
    "--node",
    "apply FILE --to",
    "apply regions.toml",
    "customer list",
    "diff",
    "experiment",
    "explain",
    "history",
    "key list",
    "limits",
    "nodes",
    "remove",
    "restore FILE",
    "status",
    "top",
];
/// The same for the suggestions that end a trial.
const OF_TRIAL: &[&str] = &["confirm", "rollback"];

/// Adds `--region` to the suggested commands in a text. Many come from nodes, whose services never see that option.
pub(crate) fn in_region(region: Option<&str>, text: &str) -> String {
    in_status(region, region, text)
}

/// Does the same for a region's status. A trial ends at the source, unless it is that of the region `with_own_limits`.
pub(crate) fn in_status(region: Option<&str>, with_own_limits: Option<&str>, text: &str) -> String {
    let mut text = text.to_owned();
    for (region, starts) in [(region, REGIONAL), (with_own_limits, OF_TRIAL)] {
        let Some(region) = region else { continue };
        for start in starts {
            text = text.replace(
                &format!("`weir {start}"),
                &format!("`weir --region {region} {start}"),
            );
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_regional_suggestions_name_the_region() {
        assert_eq!(
            in_region(Some("eu"), "`weir confirm`, or `weir remove NODE`"),
            "`weir --region eu confirm`, or `weir --region eu remove NODE`"
        );
        for text in [
            "`weir apply FILE` gives it to all regions",
            "`weir restore --force` at the source",
            "`weir check`, `weir key add`",
            "`weir --region ap status`",
        ] {
            assert_eq!(in_region(Some("eu"), text), text);
        }
    }
}
