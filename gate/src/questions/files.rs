//! The files that a requests file will need on this host, checked before it is applied.

use std::{path::Path, time::Duration};

use tokio::time::timeout;
use weir_admission::{check_key_file, system_tls};
use weir_proto::gate::v1::FilesQuestion;
use weir_proxy::{Gateway, secrets};
use weir_system::in_background;

/// Maximum time for reading all files, which is less than a node waits. The reply then says that they are unchecked.
const READ_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Maximum number of problems in a reply. The remaining files are not read.
const MAX_PROBLEMS: usize = 32;

/// Returns a sentence for each file that the gate cannot use. None has any content of a file.
pub(super) async fn problems(gateway: &Gateway, question: FilesQuestion) -> Vec<String> {
    let directory = gateway.secrets_directory().map(Path::to_owned);
    let reading = in_background(move || read_all(directory.as_deref(), &question));
    timeout(READ_TIMEOUT, reading).await.unwrap_or_else(|_| {
        vec![format!("secrets and files were not checked, since the gate could not read them within {READ_TIMEOUT:?}")]
    })
}

fn read_all(directory: Option<&Path>, question: &FilesQuestion) -> Vec<String> {
    let secrets = question
        .secrets
        .iter()
        .map(|name| check_secret(directory, name));
    let authorities = question.ca_files.iter().map(|path| {
        let config = system_tls::config(Some(Path::new(path)));
        config.map(drop).map_err(|error| error.to_string())
    });
    let keys = question.key_files.iter().map(|path| check_key_file(path));
    let all = secrets.chain(authorities).chain(keys);
    all.filter_map(Result::err).take(MAX_PROBLEMS).collect()
}

fn check_secret(directory: Option<&Path>, name: &str) -> Result<(), String> {
    // No check of a requests file has seen this name, which must not lead out of the directory.
    if name.contains('/') || name.starts_with('.') {
        return Err(format!("{name:?} is not the name of a secret"));
    }
    let secret = secrets::file::read(directory, name);
    secret.map(drop).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_secrets_in_the_directory_are_read_and_problems_are_bounded() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("secrets");
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("key"), "sesame").unwrap();
        fs::write(root.path().join("other"), "sesame").unwrap();
        let problems = |names: &[&str]| {
            let question = FilesQuestion {
                secrets: names.iter().map(ToString::to_string).collect(),
                ..FilesQuestion::default()
            };
            read_all(Some(&directory), &question)
        };
        assert_eq!(
            problems(&["key", "../other"]),
            [r#""../other" is not the name of a secret"#]
        );
        assert_eq!(problems(&["absent"; 100]).len(), MAX_PROBLEMS);
    }
}
