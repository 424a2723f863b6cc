//! Parser for files and commands in a document, without I/O.

/// Programs whose commands are also checked within sentences.
const PROGRAMS: [&str; 4] = ["weir ", "weir-node ", "weir-gate ", "cargo xtask "];

/// A step for the reader, in the order of the document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// A file to write: a block that starts with a comment with its name.
    File { name: String, text: String },
    /// A command to run: a line after a prompt in a `console` block, or any line in an `sh` block.
    Command(ShownCommand),
    /// A command within a sentence, possibly with placeholders for arguments.
    Mention(String),
}

/// A command in a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShownCommand {
    /// Line in the document, from one.
    pub line: usize,
    /// Text without prompt and comment.
    pub text: String,
    /// Text of a comment `<!-- test: … -->` before the block.
    pub remark: Option<String>,
}

/// Returns the steps of a document.
pub(crate) fn steps(document: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut remark = None;
    let mut lines = (1..).zip(document.lines());
    while let Some((_, line)) = lines.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let block: Vec<(usize, &str)> = lines
                .by_ref()
                .take_while(|(_, line)| !line.trim_start().starts_with("```"))
                .collect();
            steps.extend(in_block(language, &block, remark.take()));
        } else if let Some(text) = directive(line) {
            remark = Some(text.to_owned());
        } else {
            steps.extend(mentions(line).map(Step::Mention));
        }
    }
    steps
}

fn directive(line: &str) -> Option<&str> {
    let text = line.trim().strip_prefix("<!-- test:")?;
    Some(text.strip_suffix("-->")?.trim())
}

fn in_block(language: &str, block: &[(usize, &str)], remark: Option<String>) -> Vec<Step> {
    match language {
        "console" => commands(block, &["$ ", "# "], remark.as_deref()),
        "sh" | "bash" => commands(block, &[""], remark.as_deref()),
        _ => file(block).into_iter().collect(),
    }
}

fn commands(block: &[(usize, &str)], prompts: &[&str], remark: Option<&str>) -> Vec<Step> {
    let shown = |(line, text): &(usize, &str)| {
        let text = prompts
            .iter()
            .find_map(|prompt| text.strip_prefix(prompt))?;
        let text = without_comment(text);
        (!text.is_empty()).then(|| {
            Step::Command(ShownCommand {
                line: *line,
                text: text.to_owned(),
                remark: remark.map(str::to_owned),
            })
        })
    };
    block.iter().filter_map(shown).collect()
}

/// Removes a comment, which starts with two spaces and a hash.
fn without_comment(command: &str) -> &str {
    command
        .split_once("  # ")
        .map_or(command, |(command, _)| command)
        .trim()
}

fn file(block: &[(usize, &str)]) -> Option<Step> {
    let (_, first) = block.first()?;
    let name = first.strip_prefix("# ")?.split([' ', ':']).next()?;
    let is_file = name.ends_with(".toml") || name.ends_with(".cfg") || name.ends_with(".yaml");
    is_file.then(|| Step::File {
        name: name.to_owned(),
        text: block.iter().map(|(_, line)| format!("{line}\n")).collect(),
    })
}

/// Returns the code spans that begin with one of the programs.
fn mentions(line: &str) -> impl Iterator<Item = String> + '_ {
    line.split('`').skip(1).step_by(2).filter_map(|code| {
        let is_command = PROGRAMS.iter().any(|program| code.starts_with(program));
        (is_command && !code.contains('…')).then(|| code.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DOCUMENT: &str = "\
Say `weir apply FILE` or `weir …`, not `other thing`.

```toml
# limits.toml
version = 1
```

<!-- test: alone -->
```console
# weir run --iface eth0 limits.toml     # until it is interrupted
what it prints
$ weir status
```
";

    #[test]
    fn files_commands_and_mentions_are_found() {
        let command = |line, text: &str| {
            Step::Command(ShownCommand {
                line,
                text: text.to_owned(),
                remark: Some("alone".to_owned()),
            })
        };
        assert_eq!(
            steps(DOCUMENT),
            [
                Step::Mention("weir apply FILE".to_owned()),
                Step::File {
                    name: "limits.toml".to_owned(),
                    text: "# limits.toml\nversion = 1\n".to_owned(),
                },
                command(10, "weir run --iface eth0 limits.toml"),
                command(12, "weir status"),
            ]
        );
    }

    #[test]
    fn a_remark_applies_only_to_the_next_block() {
        let document = "<!-- test: alone -->\n```sh\na\n```\n```sh\nb  # why\n```\n";
        let remarks: Vec<_> = steps(document)
            .into_iter()
            .map(|piece| match piece {
                Step::Command(shown) => (shown.text, shown.remark),
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(
            remarks,
            [
                ("a".to_owned(), Some("alone".to_owned())),
                ("b".to_owned(), None)
            ]
        );
    }
}
