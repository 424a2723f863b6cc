//! The commands and files for which the options about regions would mislead.

use weir_proto::{admin::v1::ApplyRequest, regions::v1::ApplyRegionsRequest};

use crate::cli::{
    Cli, Command, Customers, ExperimentCommand, Experiments, Keys, Limits, LimitsCommand, Replay,
};

/// Returns the reason why the command cannot run in the region that `--region` names.
pub(in crate::command) fn misuse_of_region(cli: &Cli) -> Option<String> {
    let name = cli.region.as_ref()?;
    match &cli.command {
        Command::Lock(_)
        | Command::Locks(_)
        | Command::Unlock(_)
        | Command::Register(_)
        | Command::Run(_)
        | Command::Gate(_) => Some(format!(
            "this command is bound to its host; run it on a host of {name}, without --region"
        )),
        Command::Check { .. }
        | Command::Usage(_)
        | Command::Secret(_)
        | Command::Cert(_)
        | Command::Key(Keys { file: Some(_), .. })
        | Command::Customer(Customers { file: Some(_), .. })
        | Command::Limits(Limits {
            command: Some(LimitsCommand::Reset { file: Some(_), .. }),
            ..
        })
        | Command::Replay(
            Replay {
                demand: Some(_), ..
            }
            | Replay { log: Some(_), .. },
        )
        | Command::Experiment(Experiments {
            command: Some(ExperimentCommand::Plan(_)),
            ..
        }) => Some("this command works on files of this host; leave out --region".to_owned()),
        _ => None,
    }
}

/// Returns the reason why the options of `weir apply` do not fit the kind of its file.
pub(in crate::command) fn misuse_of_apply(
    is_regions_file: bool,
    of_policy: &ApplyRequest,
    of_regions: &ApplyRegionsRequest,
) -> Option<&'static str> {
    if is_regions_file {
        (of_policy.confirm_within_ms.is_some() || of_policy.expected_version.is_some())
            .then_some("a regions file has no trial and no revisions; leave out --confirm-within and --expected-version")
    } else {
        (of_regions.leave || !of_regions.powered_off.is_empty())
            .then_some("--leave and --powered-off are only for a regions file")
    }
}
