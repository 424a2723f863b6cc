//! Take-overs, and writes under the new term, one at a time.
//!
//! A request may reach the server long after its sender gave up. So each write carries its own
//! condition: `term` must have the version that this node wrote last in its term.

use std::time::Duration;

use tokio::sync::{mpsc, watch};
use weir_coord_core::{
    member::{Inherited, TakeOver, TakeOverWrites},
    record::{MemberRecord, PolicyRecord, Roster, TermRecord},
};
use weir_model::{NodeId, Term};
use zookeeper_client::{Acls, CreateMode, Error, MultiWriter};

use super::{
    active_policy::ActivePolicy,
    event::{Event, Refusal, TakeOverFailure},
    leader_term::{ANY_VERSION, LeaderTerm},
    link::{Access, Link, ReadFailure, parse, read_all},
    mailbox::Outbox,
    mirror::roster_of,
    outcome::Failure,
    partitions, path,
    roster::json,
};

/// The size from which no further member is added to a transaction. Servers accept 1 MB.
const TRANSACTION_BYTES: usize = 256 << 10;

/// The path of a member, and its new record; `None` deletes it.
type RosterChange = (String, Option<Vec<u8>>);

pub(super) enum LeaderCommand {
    TakeOver(Box<TakeOver>),
    /// Remove the former voters from `term`, since this term has committed.
    DropFormer(Term),
}

/// The writer of `term`.
pub(super) struct Leadership {
    pub(super) node: NodeId,
    pub(super) root: String,
    pub(super) acls: Acls<'static>,
    pub(super) link: watch::Receiver<Link>,
    pub(super) patience: Duration,
    pub(super) candidacy: watch::Receiver<Option<String>>,
    pub(super) leader_term: watch::Sender<Option<LeaderTerm>>,
    pub(super) outbox: Outbox,
}

impl Leadership {
    /// Performs commands until every sender is gone.
    pub(super) async fn run(mut self, mut commands: mpsc::Receiver<LeaderCommand>) {
        while let Some(command) = commands.recv().await {
            let answer = match command {
                LeaderCommand::TakeOver(take_over) => match self.take_over(*take_over).await {
                    Ok(taken_over) => taken_over,
                    Err(reason) => Event::TakeOverFailed { reason },
                },
                LeaderCommand::DropFormer(term) => {
                    self.drop_former(term).await;
                    continue;
                }
            };
            self.outbox.answer(answer).await;
        }
    }

    async fn take_over(&mut self, how: TakeOver) -> Result<Event, TakeOverFailure> {
        let mut access = Access::new(&self.link, self.patience);
        let candidacy = self
            .candidacy
            .borrow()
            .clone()
            .ok_or(TakeOverFailure::NoCandidacy)?;
        let [mut second, mut third] = std::array::from_fn(|_| access.clone());
        let suspect = async {
            match how.instead_of {
                Some(suspect) => self.candidacies(&mut third, suspect, &candidacy).await,
                None => Ok(Vec::new()),
            }
        };
        let ((stored, version), roster, suspect) = tokio::try_join!(
            self.read_term(&mut access),
            self.roster(&mut second),
            suspect
        )?;
        let writes = how.writes(self.node, &stored, &roster);
        let TakeOverWrites {
            deleted,
            created,
            record,
        } = writes.ok_or(TakeOverFailure::Superseded)?;
        let deleted = deleted.into_iter().map(|node| (path::member(node), None));
        let created = created
            .iter()
            .map(|one| (path::member(one.node), Some(json(one))));
        let changes: Vec<RosterChange> = deleted.chain(created).collect();
        let last_changes = self
            .write_first_changes(&mut access, &changes, version)
            .await?;
        let leader_term = self
            .write_term(
                &mut access,
                (&candidacy, &suspect),
                last_changes,
                &record,
                version,
            )
            .await?;
        let inherited = self.read_inherited(&access).await?;
        tracing::info!(term = %leader_term.term, "took over");
        self.leader_term.send_replace(Some(leader_term));
        Ok(Event::TakenOver { record, inherited })
    }

    async fn read_term(&self, access: &mut Access) -> Result<(TermRecord, i32), TakeOverFailure> {
        let read = access
            .read_latest(|client| async move { client.get_data(path::TERM).await })
            .await;
        let (data, stat) = read.map_err(|failure| self.refused(failure))?;
        let record = parse(&data).map_err(|reason| malformed(path::TERM, reason))?;
        Ok((record, stat.version))
    }

    /// Returns the candidacies of a node that are lower than this node's own.
    async fn candidacies(
        &self,
        access: &mut Access,
        of: NodeId,
        own: &str,
    ) -> Result<Vec<String>, TakeOverFailure> {
        let read = access
            .read_latest(|client| async move { client.list_children(path::ELECTION).await })
            .await;
        let names = path::in_order(read.map_err(|failure| self.refused(failure))?);
        let own = own.rsplit('/').next().and_then(path::sequence);
        Ok(names
            .into_iter()
            .filter(|name| path::owner(name) == Some(of) && path::sequence(name) < own)
            .map(|name| format!("{}/{name}", path::ELECTION))
            .collect())
    }

    /// Writes the changes of a repair that do not fit the transaction with `term`, and returns the others.
    async fn write_first_changes<'c>(
        &self,
        access: &mut Access,
        mut changes: &'c [RosterChange],
        term_version: i32,
    ) -> Result<&'c [RosterChange], TakeOverFailure> {
        loop {
            let mut bytes = 0;
            let fitting = changes.iter().take_while(|(path, data)| {
                let has_room = bytes < TRANSACTION_BYTES;
                bytes += path.len() + data.as_ref().map_or(0, Vec::len);
                has_room
            });
            let (first, rest) = changes.split_at(fitting.count());
            if rest.is_empty() {
                return Ok(first);
            }
            let written = access.write(|writer| {
                writer.add_check_version(path::TERM, term_version)?;
                self.add_changes(writer, first)
            });
            match written.await {
                Ok(_) => changes = rest,
                Err(Failure::Refused { .. }) => return Err(TakeOverFailure::Superseded),
                Err(Failure::Unknown(error)) => {
                    return Err(TakeOverFailure::Unknown(error.to_string()));
                }
            }
        }
    }

    fn add_changes(
        &self,
        writer: &mut MultiWriter<'_>,
        changes: &[RosterChange],
    ) -> Result<(), Error> {
        let options = CreateMode::Persistent.with_acls(self.acls);
        changes.iter().try_for_each(|(path, data)| match data {
            Some(data) => writer.add_create(path, data, &options),
            None => writer.add_delete(path, None),
        })
    }

    async fn write_term(
        &self,
        access: &mut Access,
        (candidacy, suspect): (&str, &[String]),
        changes: &[RosterChange],
        record: &TermRecord,
        version: i32,
    ) -> Result<LeaderTerm, TakeOverFailure> {
        let data = serde_json::to_vec(record).expect("a record of numbers and text is JSON");
        let written = access
            .write(|writer| {
                writer.add_check_version(candidacy, ANY_VERSION)?;
                writer.add_set_data(path::TERM, &data, Some(version))?;
                suspect
                    .iter()
                    .try_for_each(|candidacy| writer.add_delete(candidacy, None))?;
                self.add_changes(writer, changes)
            })
            .await;
        // A conditional write increases the version by one.
        let leader_term = LeaderTerm {
            term: record.term,
            leader: self.node,
            term_version: version.wrapping_add(1),
        };
        match written {
            Ok(_) => Ok(leader_term),
            Err(Failure::Refused { index: 0, .. }) => Err(TakeOverFailure::NoCandidacy),
            Err(Failure::Refused {
                reason: Error::BadVersion,
                ..
            }) => Err(TakeOverFailure::Superseded),
            Err(Failure::Refused {
                index,
                reason: Error::NoNode | Error::NodeExists,
            }) if index > 1 => {
                // The suspect's session has ended or the roster has changed meanwhile; another attempt follows.
                Err(TakeOverFailure::Superseded)
            }
            Err(Failure::Refused { reason, .. }) => Err(self.refused(ReadFailure::Refused(reason))),
            Err(Failure::Unknown(error)) => {
                tracing::warn!(%error, term = %record.term, "the outcome of a take-over is unknown; reading the term again");
                let mut again = Access::new(&self.link, self.patience);
                let (found, found_version) = self.read_term(&mut again).await?;
                *access = again;
                if found == *record && found_version == leader_term.term_version {
                    Ok(leader_term)
                } else if found_version == version {
                    Err(TakeOverFailure::Unknown(error.to_string()))
                } else {
                    Err(TakeOverFailure::Superseded)
                }
            }
        }
    }

    async fn roster(&self, access: &mut Access) -> Result<Roster, TakeOverFailure> {
        let read = access
            .read_latest(|client| async move {
                let (names, directory) = client.get_children(path::ROSTER).await?;
                let paths: Vec<String> = names
                    .iter()
                    .map(|name| format!("{}/{name}", path::ROSTER))
                    .collect();
                Ok((read_all(&client, &paths).await?, directory.cversion))
            })
            .await;
        let (members, version) = read.map_err(|failure| self.refused(failure))?;
        let members: Result<Vec<MemberRecord>, _> =
            members.iter().map(|(data, _)| parse(data)).collect();
        // A missing member's floor would be granted to others.
        let members = members.map_err(|reason| malformed(path::ROSTER, reason))?;
        Ok(roster_of(version, members.into_iter()))
    }

    /// Reads the last leader's records. The write of `term` has fenced every earlier leader, so they
    /// cannot change any more.
    ///
    /// The reads run at once, since voters wait for the first message of this leader.
    async fn read_inherited(&self, access: &Access) -> Result<Inherited, TakeOverFailure> {
        let [mut first, mut second, mut third] = std::array::from_fn(|_| access.clone());
        let partitions = async {
            let read = partitions::read(&mut third).await;
            read.map_err(|failure| self.refused(failure))
        };
        let (roster, in_force, partitions) = tokio::try_join!(
            self.roster(&mut first),
            self.in_force(&mut second),
            partitions,
        )?;
        Ok(Inherited {
            roster,
            in_force,
            partitions,
        })
    }

    /// Returns the active policy. If it is unreadable, the fleet still gets a leader, which admits
    /// nobody before all members enforce its policy.
    async fn in_force(&self, access: &mut Access) -> Result<PolicyRecord, TakeOverFailure> {
        let read = access
            .read_latest(|client| async move { client.get_data(path::POLICY_CURRENT).await })
            .await;
        let found = match read {
            Ok((data, _)) => ActivePolicy::parse(&data),
            Err(ReadFailure::Refused(Error::NoNode)) => Err("it is missing".to_owned()),
            Err(failure) => return Err(self.refused(failure)),
        };
        Ok(match found {
            Ok(in_force) => in_force.record(),
            Err(reason) => {
                tracing::error!(reason, "policy/current is missing or malformed");
                PolicyRecord::UNKNOWN
            }
        })
    }

    fn refused(&self, failure: ReadFailure) -> TakeOverFailure {
        let root = self.root.clone();
        match failure {
            ReadFailure::Refused(Error::NoNode) => {
                TakeOverFailure::Refused(Refusal::TermMissing { root })
            }
            ReadFailure::Refused(Error::NoAuth) => {
                TakeOverFailure::Refused(Refusal::NotAuthorised { root })
            }
            ReadFailure::Refused(error) | ReadFailure::Unanswered(Some(error)) => {
                TakeOverFailure::Unknown(error.to_string())
            }
            ReadFailure::Unanswered(None) => {
                TakeOverFailure::Unknown("no server answered in time".to_owned())
            }
        }
    }

    /// Removes the former voters, the last part of rule 6: this term has committed, so its own
    /// voters know enough. This only saves the next leader some questions, so nobody waits for it
    /// and a failure is harmless.
    async fn drop_former(&mut self, term: Term) {
        let leader_term = *self.leader_term.borrow();
        let Some(leader_term) = leader_term.filter(|leader_term| leader_term.term == term) else {
            return;
        };
        let mut access = Access::new(&self.link, self.patience);
        let Ok((mut record, version)) = self.read_term(&mut access).await else {
            return;
        };
        if !leader_term.is_named_in(&record) {
            return;
        }
        if record.former.is_empty() {
            return;
        }
        record.former.clear();
        let data = serde_json::to_vec(&record).expect("a record of numbers and text is JSON");
        let written = access
            .write(|writer| writer.add_set_data(path::TERM, &data, Some(version)))
            .await;
        match written {
            Ok(_) => {
                let term_version = version.wrapping_add(1);
                self.leader_term.send_replace(Some(LeaderTerm {
                    term_version,
                    ..leader_term
                }));
            }
            Err(_) => self.reread_leader_term(&mut access, leader_term).await,
        }
    }

    /// Reads `term` again after a write of its voters with an unknown outcome.
    async fn reread_leader_term(&self, access: &mut Access, leader_term: LeaderTerm) {
        if let Ok((record, term_version)) = self.read_term(access).await {
            let is_own = leader_term.is_named_in(&record);
            let leader_term = is_own.then_some(LeaderTerm {
                term_version,
                ..leader_term
            });
            self.leader_term.send_replace(leader_term);
        }
    }
}

fn malformed(znode: &str, reason: String) -> TakeOverFailure {
    TakeOverFailure::Refused(Refusal::Malformed {
        znode: znode.to_owned(),
        reason,
    })
}
