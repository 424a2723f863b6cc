//! The protection of a fleet, and the next step while it is being closed or changes its secret.

use serde::Serialize;
use weir_model::names::join_names;
use weir_proto::admin::v1::AuditReply;

/// The key `security` of `weir status`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Security {
    /// True if no running member is insecure, and no znode is open.
    is_closed: bool,
    /// True if the next round is safe: there is a leader, all running members have the same secret file, and ZooKeeper
    /// admits all its lines.
    is_settled: bool,
    /// `None` if ZooKeeper could not be read.
    open_znodes: Option<u32>,
    insecure_members: Vec<String>,
}

impl Security {
    pub(crate) fn new(reply: &AuditReply, has_leader: bool) -> Self {
        Self {
            is_closed: reply.open_znodes == Some(0) && reply.insecure_members.is_empty(),
            is_settled: is_settled(reply, has_leader),
            open_znodes: reply.open_znodes,
            insecure_members: reply.insecure_members.clone(),
        }
    }
}

fn is_settled(reply: &AuditReply, has_leader: bool) -> bool {
    let is_ready = match reply.insecure_members.is_empty() {
        true => reply.admits_members && reply.open_znodes == Some(0),
        false => reply.secrets > 0 && reply.open_znodes.is_some(),
    };
    has_leader && is_ready && reply.differing_members.is_empty()
}

/// Returns the problem of open znodes in a fleet that should have none.
pub(crate) fn problem(reply: &AuditReply) -> Option<String> {
    let is_expected = !reply.insecure_members.is_empty();
    let count = reply
        .open_znodes
        .filter(|count| *count > 0 && !is_expected)?;
    let example = &reply.open_example;
    let subject = match count {
        1 => format!("the znode {example} is"),
        _ => format!("{count} znodes, such as {example}, are"),
    };
    Some(format!(
        "{subject} open to clients without the secret; the leader closes the fleet's znodes within a minute. If this \
         lasts, give all hosts the same credentials, or correct the ACL with `setAcl`"
    ))
}

/// Returns the warning about insecure members, or about a change of the secret that has not ended.
pub(crate) fn warning(reply: &AuditReply, has_leader: bool) -> Option<String> {
    let differing = join_names(&reply.differing_members);
    if let Some(insecure) = join_names(&reply.insecure_members) {
        let step = match differing {
            _ if reply.secrets == 0 => "run `weir secret new`, and give every host a copy of that file".to_owned(),
            Some(hosts) => format!("give {hosts} the secret file of this host, and this release"),
            None if is_settled(reply, has_leader) => {
                "all running hosts have the secret, so the next round is safe: remove `insecure` host by host".to_owned()
            }
            None => "wait for ZooKeeper and a leader".to_owned(),
        };
        return Some(format!(
            "the fleet is insecure: callers without a secret can use {insecure}; {step}"
        ));
    }
    if let Some(hosts) = differing {
        return Some(format!(
            "the secret file of this host differs from that of {hosts}; give all hosts the same file, and restart \
             them, before the next round"
        ));
    }
    let state = match is_settled(reply, has_leader) {
        true => "all running hosts have the same file, so the next round is safe in this fleet",
        false => "wait until a leader has corrected the ACLs in ZooKeeper",
    };
    (reply.secrets > 1).then(|| format!("the secret file has two lines; {state}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_round_is_safe_only_when_hosts_and_znodes_are_ready() {
        let names = |is_listed: bool| Vec::from_iter(is_listed.then(|| "edge-2".to_owned()));
        // Lines of the secret, an insecure member, a differing one, open znodes, ACLs that have followed.
        for ((secrets, is_insecure, differs, open_znodes, admits_members), is_safe, said) in [
            ((0, true, false, Some(9), false), false, "weir secret new"),
            (
                (1, true, true, Some(9), false),
                false,
                "give edge-2 the secret",
            ),
            ((1, true, false, Some(9), false), true, "remove `insecure`"),
            ((1, true, false, None, false), false, "wait for ZooKeeper"),
            ((1, false, false, Some(9), false), false, "9 znodes"),
            ((1, false, false, Some(0), true), true, ""),
            (
                (2, false, true, Some(0), true),
                false,
                "differs from that of edge-2",
            ),
            ((2, false, false, Some(0), false), false, "wait until"),
            ((2, false, false, Some(0), true), true, "next round is safe"),
        ] {
            let reply = AuditReply {
                secrets,
                insecure_members: names(is_insecure),
                differing_members: names(differs),
                open_znodes,
                open_example: String::new(),
                admits_members,
            };
            let lines = String::from_iter(problem(&reply).into_iter().chain(warning(&reply, true)));
            assert_eq!(is_settled(&reply, true), is_safe, "{reply:?}");
            assert!(!is_settled(&reply, false));
            assert!(
                lines.contains(said) && lines.is_empty() == said.is_empty(),
                "{lines}"
            );
            assert_eq!(problem(&reply).is_some(), said == "9 znodes");
        }
    }
}
