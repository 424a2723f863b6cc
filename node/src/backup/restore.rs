//! The course of a restore: all checks first, and then the changes.

use std::{fmt::Display, time::Duration};

use tokio::time::sleep;
use tonic::{Code, Request, Status};
use tracing::info;
use weir_coord::zookeeper::{
    IDENTITY_PATH,
    backup::{Action, Activation, Contents, Plan, Step, Subject},
    table::{Change, ChangeError, Outcome, Row},
};
use weir_language::splits;
use weir_model::regions::WorldRecord;
use weir_proto::admin::v1::{self, admin_server::Admin as _};
use weir_system::in_background;

use super::service::wait_for_store;
use crate::{
    bans::Bans,
    regions::backup as world,
    requests::{LocalCopy, status},
    rpc::author,
    serve::admin::AdminService,
};

/// Time in which a region that has got its record publishes its portion, and copies the documents of the source.
const CATCH_UP_TIME: Duration = Duration::from_secs(2);

/// A checked backup, with the options of its restore. Clones share the texts of documents.
#[derive(Clone)]
struct Upload {
    contents: Contents,
    taken_at_ms: i64,
    /// The znode of the fleet's identity, if the backup has it.
    identity: Vec<v1::Znode>,
    force: bool,
    author: Option<v1::Author>,
}

impl Upload {
    /// Checks a request with a whole backup of this fleet.
    fn new(request: v1::RestoreRequest, fleet: &str) -> Result<Self, Status> {
        let backup = request.part.unwrap_or_default();
        if backup.fleet != fleet {
            return Err(Status::invalid_argument(format!(
                "this is a backup of another fleet, {:?}; the node belongs to {fleet:?}",
                backup.fleet
            )));
        }
        let identity = (backup.znodes.iter()).filter(|znode| znode.path == IDENTITY_PATH);
        Ok(Self {
            identity: identity.cloned().collect(),
            contents: Contents::parse(backup.znodes, splits::base)
                .map_err(Status::invalid_argument)?,
            taken_at_ms: backup.taken_at_ms,
            force: request.force,
            author: request.author,
        })
    }
}

/// Restores the whole backup in a request, unless that needs a `force` which the request lacks.
pub(super) async fn restore(
    copy: LocalCopy,
    bans: Bans,
    admin: AdminService,
    request: Request<v1::RestoreRequest>,
) -> Result<v1::RestoreReply, Status> {
    let (metadata, extensions, mut message) = request.into_parts();
    let record = world::take_record(message.part.get_or_insert_default())?;
    let fleet = copy.fleet().to_owned();
    // A large backup would delay the daemon's tick.
    let upload = in_background(move || Upload::new(message, &fleet)).await?;
    let attempt = |upload, record| {
        let request = Request::from_parts(metadata.clone(), extensions.clone(), upload);
        restore_once(&copy, &bans, &admin, request, record)
    };
    if record.is_none()
        || !world::lacks_record(&*copy.world().store().latest().await.map_err(status)?)
    {
        return attempt(upload, None).await;
    }
    let step = world::step();
    let mut reply = match attempt(upload.clone(), record).await {
        // With the record the leader has begun to change documents itself.
        Err(_) if !world::lacks_record(&copy.world().stored()) => {
            sleep(CATCH_UP_TIME).await;
            attempt(upload, None).await?
        }
        first => first?,
    };
    reply.steps.insert(0, step);
    if reply.is_restored {
        reply.warnings.push(world::advice(&copy));
    }
    Ok(reply)
}

/// Restores the znodes in a request, after the `record` of a world.
async fn restore_once(
    copy: &LocalCopy,
    bans: &Bans,
    admin: &AdminService,
    request: Request<Upload>,
    record: Option<WorldRecord>,
) -> Result<v1::RestoreReply, Status> {
    let (metadata, extensions, upload) = request.into_parts();
    let Upload {
        contents,
        taken_at_ms,
        identity,
        force,
        author,
    } = upload;
    let mut plan = plan(copy, bans, admin, (contents, taken_at_ms), force).await?;
    let mut reply = check(copy, admin, &plan).await?;
    if plan.replaces_data() && !force {
        return Ok(reply);
    }
    copy.store()
        .backups()
        .restore_identity(&identity)
        .await
        .map_err(status)?;
    if let Some(record) = record {
        world::store(copy, &record).await?;
    }
    if let Some(limits) = plan.limits() {
        copy.store()
            .backups()
            .reserve_history(limits)
            .await
            .map_err(status)?;
        let apply = v1::ApplyRequest {
            dry_run: false,
            author: author.clone(),
            ..dry_run(limits)
        };
        // The caller's certificate comes along, so the version gets the right author.
        admin
            .apply(Request::from_parts(metadata, extensions, apply))
            .await?;
    }
    let name = author.as_ref().map(|author| author.name.clone());
    let missing_bans = std::mem::take(&mut plan.bans);
    // Overrides come before the requests file, or a suspended customer would pass for a moment.
    let overrides = puts(std::mem::take(&mut plan.overrides));
    reply.warnings.extend(lack_of_room(
        copy.overrides().change(overrides).await,
        "overrides",
    )?);
    let ban_states = std::mem::take(&mut plan.ban_states);
    let override_states = std::mem::take(&mut plan.override_states);
    let included = copy.overrides().include(override_states).await;
    included.map_err(incomplete)?;
    let known_keys = copy.known_keys();
    let restored = copy
        .store()
        .backups()
        .restore(plan, &known_keys, author.and_then(author::from_proto))
        .await;
    restored.map_err(incomplete)?;
    // Bans come after the limits file, whose `except` may protect some of their prefixes.
    reply.warnings.extend(lack_of_room(
        bans.store().change(puts(missing_bans)).await,
        "bans",
    )?);
    bans.store().include(ban_states).await.map_err(incomplete)?;
    let accepted = copy.editions().finish_restore(force).await;
    reply
        .warnings
        .extend(accepted.map_err(|status| incomplete(status.message()))?);
    info!(
        steps = reply.steps.len(),
        force,
        author = name,
        "backup restored"
    );
    reply.is_restored = true;
    Ok(reply)
}

fn incomplete(error: impl Display) -> Status {
    Status::internal(format!(
        "{error}; the restore is incomplete, and a second one completes it"
    ))
}

fn puts<R: Row>(rows: Vec<R>) -> Vec<Change<R>> {
    rows.into_iter().map(Change::Put).collect()
}

/// Returns a warning if some of the `rows` have found no room.
fn lack_of_room<R: Row>(
    results: Vec<Result<Outcome<R>, ChangeError>>,
    rows: &str,
) -> Result<Option<String>, Status> {
    let mut refused = 0;
    for result in results {
        refused += usize::from(result.map_err(incomplete)? == Outcome::Full);
    }
    Ok((refused > 0).then(|| format!("the fleet has no room for {refused} of the {rows}")))
}

/// Compares a backup with the fleet.
async fn plan(
    copy: &LocalCopy,
    bans: &Bans,
    admin: &AdminService,
    (mut contents, taken_at_ms): (Contents, i64),
    is_forced: bool,
) -> Result<Plan, Status> {
    wait_for_store(copy, bans, admin).await?;
    let known_keys = copy.known_keys();
    let fleet = copy
        .store()
        .backups()
        .contents(&known_keys, splits::base)
        .await;
    let fleet = fleet.map_err(status)?;
    let stored = copy.world().stored();
    let planned = in_background(move || {
        let source = world::followed_source(&stored).filter(|_| contents.leave_to_source(&fleet));
        let mut plan = Plan::new(
            &contents,
            (taken_at_ms, weir_clock::passed_ms()),
            &fleet,
            is_forced,
            splits::base,
        )
        .map_err(Status::failed_precondition)?;
        plan.warnings.extend(source.map(|source| {
            format!(
                "this region keeps the files, API keys and overrides that it has from {source}; to change them, \
                 restore a backup there"
            )
        }));
        Ok(plan)
    });
    planned.await
}

/// Makes the checks of `weir apply`, so that no host receives what it cannot read.
/// Returns the reply that describes the plan.
async fn check(
    copy: &LocalCopy,
    admin: &AdminService,
    plan: &Plan,
) -> Result<v1::RestoreReply, Status> {
    let mut reply = v1::RestoreReply {
        is_restored: false,
        steps: plan.steps.iter().map(to_proto).collect(),
        warnings: plan.warnings.clone(),
    };
    let mut show = |subject, checked: Result<v1::ApplyReply, Status>| {
        let changes = checked
            .map_err(|status| unreadable(subject, status))?
            .changes;
        let mut steps = plan.steps.iter();
        if let Some(at) =
            steps.position(|step| step.subject == subject && step.action == Action::Replace)
        {
            reply.steps[at].changes = changes;
        }
        Ok::<(), Status>(())
    };
    if let Some(limits) = plan.limits() {
        let checked = admin.apply(Request::new(dry_run(limits))).await;
        show(Subject::Limits, checked.map(tonic::Response::into_inner))?;
    }
    if let Some(requests) = plan.requests() {
        show(Subject::Requests, copy.apply(dry_run(requests)).await)?;
    }
    if plan.starts_experiments() {
        reply.warnings.extend(copy.check_readers(None).await?);
    }
    Ok(reply)
}

fn dry_run(document: &Activation) -> v1::ApplyRequest {
    v1::ApplyRequest {
        document: document.text.clone(),
        dry_run: true,
        is_stored: true,
        expected_version: Some(document.replaces.0),
        ..v1::ApplyRequest::default()
    }
}

/// Names the document in an error about its text.
fn unreadable(subject: Subject, status: Status) -> Status {
    if status.code() != Code::InvalidArgument {
        return status;
    }
    Status::invalid_argument(format!(
        "its {} file may be from a newer version of Weir: {}",
        name(subject),
        status.message().lines().next().unwrap_or_default()
    ))
}

const fn name(subject: Subject) -> &'static str {
    match subject {
        Subject::Limits => "limits",
        Subject::LimitsHistory => "limits_history",
        Subject::Requests => "requests",
        Subject::RequestsHistory => "requests_history",
        Subject::ApiKeys => "api_keys",
        Subject::Experiments => "experiments",
        Subject::Bans => "bans",
        Subject::Overrides => "overrides",
        Subject::Other => "other",
    }
}

fn to_proto(step: &Step) -> v1::RestoreStep {
    let action = match step.action {
        Action::Add => "add",
        Action::Replace => "replace",
        Action::Keep => "keep",
    };
    v1::RestoreStep {
        subject: name(step.subject).to_owned(),
        action: action.to_owned(),
        count: step.count as u64,
        description: step.description.clone(),
        changes: Vec::new(),
    }
}
