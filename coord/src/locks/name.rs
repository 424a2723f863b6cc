//! Names of locks, and the paths of their znodes.

use std::fmt::Write as _;

use weir_model::NodeId;

use super::failure::{LOCK_NAME_MAX, LockFailure};
use crate::zookeeper::lock_znodes::{COMMANDS, DONE_JOBS, KEPT, NAMED, NOTES, SLOTS};

/// The znodes of the servers themselves.
const SERVERS: &str = "/zookeeper";

/// The directories in which a host may take locks.
#[derive(Debug)]
pub(super) struct Directories {
    /// The fleet's root.
    pub(super) fleet: String,
    /// The parent of all fleets.
    pub(super) fleets: String,
    /// Directories in which other programs lock too.
    pub(super) shared: Vec<String>,
}

impl Directories {
    /// Returns the directory of locks whose names have no `/`.
    pub(super) fn named(&self) -> String {
        format!("{}/{NAMED}", self.fleet)
    }

    /// Checks a name or an absolute path.
    pub(super) fn resolve(&self, name: &str) -> Result<LockName, LockFailure> {
        let relative = name.trim_end_matches('/');
        if name.len() <= LOCK_NAME_MAX
            && name.contains('/')
            && relative.split('/').all(is_znode_name)
        {
            return Err(LockFailure::Slashes(relative.replace('/', ".")));
        }
        if name.len() > LOCK_NAME_MAX || !(is_znode_name(name) || is_znode_path(name)) {
            return Err(LockFailure::Name(name.to_owned()));
        }
        let path = match name.rsplit_once('/') {
            None => format!("{}/{name}", self.named()),
            Some(_) if is_within(name, &self.fleets) || is_within(name, SERVERS) => {
                return Err(LockFailure::Reserved(name.to_owned()));
            }
            Some(_) if self.shared.iter().any(|shared| is_within(name, shared)) => name.to_owned(),
            Some((parent, _)) => {
                return Err(LockFailure::Outside {
                    path: name.to_owned(),
                    directory: if parent.is_empty() { name } else { parent }.to_owned(),
                });
            }
        };
        Ok(LockName {
            name: name.to_owned(),
            path,
            fleet: self.fleet.clone(),
        })
    }
}

/// A valid name of a lock.
#[derive(Clone, Debug)]
pub(super) struct LockName {
    /// The name as users write it.
    pub(super) name: String,
    /// The lock's directory, which is the queue of its mutex.
    pub(super) path: String,
    /// The fleet's root.
    pub(super) fleet: String,
}

impl LockName {
    /// Returns the queue of those who want a lease of the semaphore.
    pub(super) fn queue_for_leases(&self) -> String {
        format!("{}/locks", self.path)
    }

    /// Returns the directory of the semaphore's leases.
    pub(super) fn leases(&self) -> String {
        format!("{}/leases", self.path)
    }

    /// Returns the znode with the number of slots.
    pub(super) fn slots(&self) -> String {
        format!("{}/{SLOTS}/{}", self.fleet, key(&self.name))
    }

    /// Returns the queue of the commands that use the slot of one keeper.
    pub(super) fn commands(&self, keeper: NodeId) -> String {
        format!("{}/{COMMANDS}/{keeper}-{}", self.fleet, key(&self.name))
    }

    /// Returns the znode with the note of a place.
    pub(super) fn note(&self, place: &str) -> String {
        format!(
            "{}/{NOTES}/{}-{}",
            self.fleet,
            key(&self.name),
            split(place).1
        )
    }

    /// Returns the directory of the jobs that are done.
    pub(super) fn done(&self) -> String {
        format!("{}/{DONE_JOBS}/{}", self.fleet, key(&self.name))
    }
}

/// Returns the directory of the records of kept slots.
pub(super) fn kept_directory(fleet: &str) -> String {
    format!("{fleet}/{KEPT}")
}

/// Returns the record of the slot that `keeper` keeps in a lock.
pub(super) fn kept_record(fleet: &str, lock: &str, keeper: NodeId) -> String {
    format!("{}/{keeper}-{}", kept_directory(fleet), key(lock))
}

/// Returns the name or path of a lock as the name of one znode.
fn key(name: &str) -> String {
    name.replace('/', "%2F")
}

/// Returns the directory and the name of a znode.
pub(super) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Returns true if `text` is an absolute path whose parts could be names of locks.
#[must_use]
pub fn is_znode_path(text: &str) -> bool {
    let parts = text.strip_prefix('/');
    parts.is_some_and(|parts| parts.split('/').all(is_znode_name))
}

fn is_znode_name(text: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    !matches!(text, "" | "." | "..") && text.bytes().all(is_legal)
}

/// Returns true if `path` is `directory`, or lies below it.
pub(super) fn is_within(path: &str, directory: &str) -> bool {
    let rest = path.strip_prefix(directory);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns any text as the name of a znode.
pub(super) fn escaped(text: &str) -> String {
    let mut name = String::new();
    for byte in text.bytes() {
        match byte {
            b'-' | b'_' | b':' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => name.push(byte.into()),
            // `.` and `..` are no names.
            byte => write!(name, "%{byte:02X}").expect("a string has room"),
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(name: &str) -> Result<String, LockFailure> {
        let directories = Directories {
            fleet: "/app/weir/edge".to_owned(),
            fleets: "/app/weir".to_owned(),
            shared: vec!["/app".to_owned(), "/zookeeper".to_owned()],
        };
        directories.resolve(name).map(|lock| lock.path)
    }

    #[test]
    fn names_lie_in_the_fleet_and_paths_in_shared_directories() {
        assert_eq!(path("a.b").unwrap(), "/app/weir/edge/named-locks/a.b");
        for shared in ["/app", "/app/locks/job", "/app/weirs"] {
            assert_eq!(path(shared).unwrap(), shared);
        }
        for reserved in ["/app/weir", "/app/weir/edge/term", "/zookeeper/quota"] {
            assert_eq!(path(reserved), Err(LockFailure::Reserved(reserved.into())));
        }
        for (outside, advice) in [("/apple/job", "[\"/apple\"]"), ("/job", "[\"/job\"]")] {
            let message = path(outside).unwrap_err().to_string();
            assert!(message.contains(&format!("paths = {advice}")), "{message}");
        }
        assert_eq!(
            path("service/web/"),
            Err(LockFailure::Slashes("service.web".into()))
        );
        for malformed in ["/", "/app/", "/app//job", "/app/../job"] {
            assert_eq!(path(malformed), Err(LockFailure::Name(malformed.into())));
        }
    }
}
