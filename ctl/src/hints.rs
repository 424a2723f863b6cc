//! The commands that messages suggest, if these are about one region of a world.

/// The starts of the suggestions that would reach another fleet without `--region`. A plain `apply FILE` and changes
/// of API keys are meant for the whole world.
const REGIONAL: &[&str] = &[
    "apply FILE --to",
    "apply regions.toml",
    "confirm",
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
    "rollback",
    "status",
    "top",
];

/// Adds `--region` to the suggested commands in a text. Many come from nodes, whose services never see that option.
pub(crate) fn in_region(region: Option<&str>, text: &str) -> String {
    let Some(region) = region else {
        return text.to_owned();
    };
    REGIONAL.iter().fold(text.to_owned(), |text, start| {
        text.replace(
            &format!("`weir {start}"),
            &format!("`weir --region {region} {start}"),
        )
    })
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
