//! Tests and sections that documents and alert rules name.

use std::collections::BTreeMap;

use super::{Finding, files::Files, links::anchor};

const ATTACKS: &str = "docs/internals/attacks.md";
const RULES: &str = "deploy/prometheus/alerts.yml";
const TESTS: &str = "deploy/prometheus/alerts.test.yml";
const RUNBOOK: &str = "docs/runbook.md";

/// Checks that every attack on their page has an existing test. The last column of each row names tests as
/// `file::test`, or as `test` for the same file.
pub(super) fn check_attacks(files: &Files) -> Finding {
    let (mut attacks, mut problems) = (0, Vec::new());
    for row in rows_of_attacks(files.text(ATTACKS)) {
        attacks += 1;
        let cells: Vec<&str> = row.trim_matches('|').split('|').collect();
        let tests = cells.last().copied().unwrap_or_default();
        let mut source = "";
        let mut named = 0;
        for test in tests.split('`').skip(1).step_by(2) {
            let name = match test.split_once("::") {
                Some((path, name)) => {
                    source = files.text(path);
                    name
                }
                None => test,
            };
            if is_run(source, name) {
                named += 1;
            } else {
                problems.push(format!("{ATTACKS}: test {test} does not exist"));
            }
        }
        if named == 0 {
            problems.push(format!("{ATTACKS}: no test for {}", cells[0].trim()));
        }
    }
    (attacks, problems)
}

/// Returns the rows of all tables whose first column is `attack`.
fn rows_of_attacks(document: &str) -> impl Iterator<Item = &str> {
    let mut is_in_table = false;
    document.lines().filter(move |line| {
        let is_header = line.starts_with("| attack |");
        is_in_table = is_header || (is_in_table && line.starts_with("| "));
        is_in_table && !is_header && !line.starts_with("| ---")
    })
}

/// Returns whether the test exists and is not ignored.
fn is_run(text: &str, name: &str) -> bool {
    let Some((before, _)) = text.split_once(&format!("fn {name}(")) else {
        return false;
    };
    // The last line is the start of the declaration.
    let above = before.rsplit('\n').skip(1).map(str::trim);
    let attributes = above.take_while(|line| line.starts_with(['#', '/']));
    let attributes: String = attributes.filter(|line| line.starts_with("#[")).collect();
    attributes.contains("test") && !attributes.contains("ignore")
}

/// Checks that every alert has a test in which it fires, one in which it does not, and a section in the
/// runbook. `promtool` has parsed the files already, so lines are enough.
pub(super) fn check_alerts(files: &Files) -> Finding {
    let sections = files
        .text(RUNBOOK)
        .split("\n## ")
        .skip(1)
        .filter_map(|section| section.split_once('\n'));
    let sections = BTreeMap::from_iter(sections.map(|(heading, text)| (anchor(heading), text)));
    let mut problems = Vec::new();
    let rules = files.text(RULES).split("- alert: ").skip(1);
    for rule in rules.clone() {
        let name = rule.lines().next().unwrap_or_default().trim();
        let is_of = |line: &&str| {
            let tested = line.split_once("alertname: ");
            tested.is_some_and(|(_, rest)| rest.split([',', ' ']).next() == Some(name))
        };
        let (quiet, fires): (Vec<&str>, Vec<&str>) = files
            .text(TESTS)
            .lines()
            .filter(is_of)
            .partition(|line| line.contains("exp_alerts: []"));
        let section = rule.split_once("runbook: \"").and_then(|(_, rest)| {
            let (section, _) = rest.split_once('"')?;
            section.strip_prefix(RUNBOOK)?.strip_prefix('#')
        });
        let text = section.and_then(|section| sections.get(section));
        let is_mentioned = text.is_none_or(|text| text.contains(&format!("`{name}`")));
        for (holds, problem) in [
            (!fires.is_empty(), "has no test in which it fires"),
            (!quiet.is_empty(), "has no test in which it does not fire"),
            (text.is_some(), "has no link to a section of the runbook"),
            (
                is_mentioned,
                "is not mentioned in its section of the runbook",
            ),
        ] {
            if !holds {
                problems.push(format!("{name} {problem}"));
            }
        }
    }
    (rules.count(), problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attacks_need_existing_tests() {
        let problems = |tests: &str| {
            let table = format!(
                "| party | trusted with |\n| --- | --- |\n| packets | nothing |\n\n\
                 | attack | result | tests |\n| --- | --- | --- |\n| a flood | dropped | {tests} |\n"
            );
            let source = "#[test]\nfn one() {}\n\n#[tokio::test]\n// Slow.\nasync fn other() {}\nfn help() {}\n\
                          #[test]\n#[ignore]\nfn later() {}\n";
            let (attacks, problems) =
                check_attacks(&[(ATTACKS, table.as_str()), ("a/b.rs", source)].into());
            assert_eq!(attacks, 1);
            problems.len()
        };
        assert_eq!(problems("`a/b.rs::one`, `other`"), 0);
        assert_eq!(problems("`a/b.rs::one`, `third`"), 1);
        assert_eq!(problems("`a/c.rs::one`"), 2);
        assert_eq!(problems("`a/b.rs::one`, `help`"), 1);
        assert_eq!(problems("`a/b.rs::one`, `later`"), 1);
        assert_eq!(problems("reading"), 1);
        assert_eq!(check_attacks(&Files::default()).0, 0);
    }

    #[test]
    fn alerts_need_tests_and_sections() {
        const RULE: &str = "- alert: Down\n  runbook: \"docs/runbook.md#it-is-down-gone\"\n";
        const TEST: &str =
            "- { alertname: Down, exp_alerts: [] }\n- alertname: Down\n  exp_alerts:\n";
        const SECTION: &str = "| `Down` |\n## It is down (`gone`)\n`Down`: start it.";
        let problems = |rules: &str, tests: &str, runbook: &str| {
            let files = Files::from([(RULES, rules), (TESTS, tests), (RUNBOOK, runbook)]);
            check_alerts(&files).1.len()
        };
        assert_eq!(problems(RULE, TEST, SECTION), 0);
        assert_eq!(problems(RULE, "", SECTION), 2);
        assert_eq!(problems(RULE, &TEST.replace("Down", "Downs"), SECTION), 2);
        assert_eq!(problems(RULE, &TEST.replace("[]", "[1]"), SECTION), 1);
        assert_eq!(problems(RULE, TEST, "| `Down` |\n## It is down\n"), 1);
        assert_eq!(problems(RULE, TEST, &SECTION.replace("`Down`:", "")), 1);
        assert_eq!(problems("- alert: Down\n", TEST, SECTION), 1);
        assert_eq!(check_alerts(&Files::default()).0, 0);
    }
}
