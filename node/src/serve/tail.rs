//! Collects the latest refusals of the fleet's gates, for `weir tail`.

use tonic::{Code, Status};
use weir_proto::{
    admin::v1,
    gate::v1::{TailQuestion, gate_question::Kind},
};
use weir_traffic::tail::Batch;

use super::{
    admin::AdminService,
    fan_out::{Replies, members_with_gates},
};

#[derive(Default)]
struct Collected {
    batches: Vec<Batch>,
    /// The hosts without a batch, each with the reason.
    missing: Vec<(String, String)>,
}

/// Returns the refusals of all gates. It fails if none of them replies.
pub(super) async fn of_fleet(
    admin: &AdminService,
    question: TailQuestion,
) -> Result<Batch, Status> {
    let replies = Replies::ask(
        admin,
        members_with_gates(admin).await?,
        Kind::Tail(question),
    )
    .await;
    let left_out = replies.left_out;
    let Collected { batches, missing } = replies.fold(Collected::default(), Collected::add).await;
    if batches.is_empty() {
        return Err(Status::failed_precondition(match missing.first() {
            Some((host, reason)) => format!("{host}: {reason}"),
            None => "no member of the fleet runs a gate; `weir top` and `weir explain` show dropped packets".to_owned(),
        }));
    }
    let mut batch = Batch::join(batches);
    batch.warnings.extend(
        missing
            .iter()
            .map(|(host, reason)| format!("the refusals of {host} are missing: {reason}")),
    );
    batch
        .warnings
        .extend((left_out > 0).then(|| format!("{left_out} more gates are not asked")));
    Ok(batch)
}

impl Collected {
    fn add(&mut self, member: v1::Member, reply: Result<Batch, Status>) {
        let host = member.node.unwrap_or_default().name;
        match reply {
            Ok(mut batch) => {
                batch
                    .refusals
                    .iter_mut()
                    .for_each(|one| one.node.clone_from(&host));
                self.batches.push(batch);
            }
            Err(status) => match status.code() {
                Code::FailedPrecondition if member.gate.is_none() => {}
                _ => self.missing.push((host, status.message().to_owned())),
            },
        }
    }
}
