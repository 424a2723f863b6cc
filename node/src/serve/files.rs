//! Asks the fleet's gates for the secrets and files that a requests file names, for `weir apply`.

use std::collections::BTreeMap;

use tonic::{Code, Status};
use weir_model::names::join_names;
use weir_proto::{
    admin::v1,
    gate::v1::{FilesQuestion, gate_question::Kind},
};

use super::{
    admin::AdminService,
    fan_out::{Replies, members_with_gates},
};

/// The names of the hosts that have each problem.
#[derive(Default)]
struct Problems(BTreeMap<String, Vec<String>>);

/// Returns one warning for each problem, which begins with the names of its hosts.
pub(super) async fn of_fleet(
    admin: &AdminService,
    question: FilesQuestion,
) -> Result<Vec<String>, Status> {
    let members = members_with_gates(admin).await?;
    let replies = Replies::ask(admin, members, Kind::Files(question)).await;
    let left_out = replies.left_out;
    let mut warnings = replies
        .fold(Problems::default(), Problems::add)
        .await
        .into_warnings();
    warnings.extend(
        (left_out > 0)
            .then(|| format!("the secrets and files of {left_out} more gates were not checked")),
    );
    Ok(warnings)
}

impl Problems {
    fn add(&mut self, member: v1::Member, reply: Result<Vec<String>, Status>) {
        let problems = reply.unwrap_or_else(|status| match status.code() {
            // A node or a gate of an earlier release does not know the question.
            Code::Unimplemented | Code::Aborted => Vec::new(),
            _ if member.gate.is_none() => Vec::new(),
            _ => vec![format!(
                "secrets and files were not checked: {}",
                status.message()
            )],
        });
        let host = member.node.unwrap_or_default().name;
        for problem in problems {
            self.0.entry(problem).or_default().push(host.clone());
        }
    }

    fn into_warnings(self) -> Vec<String> {
        let warning = |(problem, hosts)| Some(format!("{}: {problem}", join_names(hosts)?));
        self.0.into_iter().filter_map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use weir_model::NodeId;

    use super::*;

    #[test]
    fn hosts_share_a_warning_and_older_members_are_skipped() {
        let lacking = || Ok(vec!["no key".to_owned()]);
        let mut problems = Problems::default();
        for (name, has_gate, reply) in [
            ("a", true, lacking()),
            ("b", true, Ok(Vec::new())),
            ("c", true, lacking()),
            (
                "old-node",
                true,
                Err(Status::unimplemented("unknown question")),
            ),
            ("old-gate", true, Err(Status::aborted("unknown command"))),
            (
                "no-gate",
                false,
                Err(Status::failed_precondition("no gate")),
            ),
            ("silent", true, Err(Status::deadline_exceeded("no reply"))),
        ] {
            let member = v1::Member {
                node: Some(v1::Node::new(NodeId::from_u128(1), name.to_owned(), "")),
                gate: has_gate.then(v1::GateState::default),
                ..v1::Member::default()
            };
            problems.add(member, reply);
        }
        let expected = [
            "a, c: no key",
            "silent: secrets and files were not checked: no reply",
        ];
        assert_eq!(problems.into_warnings(), expected);
    }
}
