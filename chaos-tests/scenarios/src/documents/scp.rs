//! A replacement for `scp` between the machines of a test, which have no SSH.

/// The addresses and names that documents give their machines, without the number at the end.
const MACHINES: [&str; 2] = ["192.0.2.1", "edge-"];

/// A command that copies one file to or from another machine.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Scp {
    /// The machine that has the file, counted from 0.
    pub from: usize,
    /// The machine that gets it.
    pub to: usize,
    source: String,
    target: String,
}

impl Scp {
    /// Reads a command that runs on the machine `own`; `None` for all but `scp [OPTION...] SOURCE TARGET`.
    pub(crate) fn parse(command: &str, own: usize) -> Option<Self> {
        let words = command.strip_prefix("scp ")?.split_whitespace();
        let words = words.take_while(|word| !word.starts_with('#'));
        let [source, target] = Vec::from_iter(words.filter(|word| !word.starts_with('-')))[..]
        else {
            return None;
        };
        let ((from, source), (to, target)) = (place(source, own)?, place(target, own)?);
        let name = source.rsplit('/').next().filter(|_| target.ends_with('/'));
        Some(Self {
            from,
            to,
            source: source.to_owned(),
            target: format!("{target}{}", name.unwrap_or_default()),
        })
    }

    /// Returns a command for the first machine, which prints the command for the second. The file keeps its mode.
    pub(crate) fn sender(&self) -> String {
        let Self { source, target, .. } = self;
        format!(
            r#"[ -r {source} ] && echo "echo $(base64 -w 0 {source}) | base64 -d | install -m $(stat -c %a {source}) /dev/stdin {target}""#
        )
    }
}

/// Returns the machine and the path of `[[USER@]HOST:]PATH`.
fn place(word: &str, own: usize) -> Option<(usize, &str)> {
    let Some((host, path)) = word.split_once(':') else {
        return Some((own, word));
    };
    let host = host.rsplit('@').next()?;
    let number = MACHINES
        .iter()
        .find_map(|prefix| host.strip_prefix(prefix))?;
    Some((number.parse::<usize>().ok()?.checked_sub(1)?, path))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn both_directions_name_the_same_copy(
            from in 0..3_usize,
            to in 0..3_usize,
            name in "[a-z][a-z.]{0,9}",
            host in "(root@)?(edge-|192\\.0\\.2\\.1)",
        ) {
            let path = format!("/etc/{name}");
            let expected = Some(Scp { from, to, source: path.clone(), target: path.clone() });
            let pushed = format!("scp -p {path} {host}{}:/etc/   # a remark", to + 1);
            prop_assert_eq!(&Scp::parse(&pushed, from), &expected);
            let pulled = format!("scp {host}{}:{path} {path}", from + 1);
            prop_assert_eq!(&Scp::parse(&pulled, to), &expected);
            prop_assert_eq!(Scp::parse(&format!("scp {path} elsewhere:{path}"), from), None);
        }
    }
}
