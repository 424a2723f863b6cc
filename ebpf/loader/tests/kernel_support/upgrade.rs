//! Data planes with different layouts, loaded in this process or in one that is killed.

use std::{
    env,
    io::{BufRead as _, BufReader, Read as _},
    process::{Child, Command, Stdio},
};

use weir_loader::{AttachMode, Dataplane, LoadOptions, Sizes, Step};
use weir_model::{LimitId, Policy, PolicyVersion};
use weir_other_loader as other;

use super::TestHost;

/// The version of the policy in these tests.
pub const VERSION: PolicyVersion = PolicyVersion(7);

/// The version of the loader, and the sizes of its maps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Build {
    /// True for a later version, whose maps have other values.
    pub is_other: bool,
    pub limit_slots: u32,
    pub key_slots: u32,
}

impl Build {
    pub const fn current(limit_slots: u32, key_slots: u32) -> Self {
        Self {
            is_other: false,
            limit_slots,
            key_slots,
        }
    }

    pub const fn other(limit_slots: u32, key_slots: u32) -> Self {
        Self {
            is_other: true,
            limit_slots,
            key_slots,
        }
    }

    /// Returns the name of the layout.
    pub fn layout(self) -> String {
        let version = if self.is_other {
            weir_other_abi::LAYOUT_VERSION
        } else {
            weir_abi::LAYOUT_VERSION
        };
        let known_lines = Sizes::default().known_lines;
        format!(
            "v{version}-{}-{}-{known_lines}",
            self.limit_slots, self.key_slots
        )
    }

    pub fn options(self, host: &TestHost, policy: Option<Policy>) -> LoadOptions {
        self.fit(host.options(&["near"]), policy)
    }

    fn fit(self, options: LoadOptions, policy: Option<Policy>) -> LoadOptions {
        LoadOptions {
            sizes: Sizes {
                limit_slots: self.limit_slots,
                key_slots: self.key_slots,
                ..Sizes::default()
            },
            policy: policy.map(|policy| (policy, VERSION)),
            ..options
        }
    }

    /// Loads the data plane in this process. Errors are returned as text.
    pub fn load(self, options: &LoadOptions) -> Result<Loaded, String> {
        if !self.is_other {
            let loaded = weir_loader::load(options).map(Loaded::Own);
            return loaded.map_err(|error| error.to_string());
        }
        let group = options.interfaces.group();
        let names = group.split_terminator('+').map(str::to_owned);
        let options = other::LoadOptions {
            group: options.group.clone(),
            mode: match options.mode {
                AttachMode::Tc => other::AttachMode::Tc,
                _ => other::AttachMode::Native,
            },
            may_use_tcx: options.may_use_tcx,
            sizes: other::Sizes {
                limit_slots: self.limit_slots,
                key_slots: self.key_slots,
                ..other::Sizes::default()
            },
            policy: options.policy.clone(),
            membership_end: options.membership_end,
            ..other::LoadOptions::new(
                other::Interfaces::Named(names.collect()),
                options.bpffs.clone(),
            )
        };
        let loaded = other::load(&options).map(Loaded::Other);
        loaded.map_err(|error| error.to_string())
    }
}

/// A data plane of either version.
#[derive(Debug)]
pub enum Loaded {
    Own(Dataplane),
    Other(other::Dataplane),
}

/// The counters of a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    pub offered: u64,
    pub passed: u64,
}

macro_rules! either {
    ($loaded:expr, $dataplane:ident => $what:expr) => {
        match $loaded {
            Loaded::Own($dataplane) => $what,
            Loaded::Other($dataplane) => $what,
        }
    };
}

impl Loaded {
    pub fn activate(&mut self, policy: &Policy) {
        either!(self, dataplane => dataplane.activate(policy, VERSION).unwrap());
    }

    pub fn active_policy(&self) -> PolicyVersion {
        either!(self, dataplane => dataplane.active_policy())
    }

    pub fn passes(&self, frame: &[u8]) -> bool {
        either!(self, dataplane => dataplane.run_frame(frame).unwrap())
    }

    /// Returns the number of received packets, after a check that each has a verdict.
    pub fn received(&self) -> u64 {
        either!(self, dataplane => {
            let totals = dataplane.counters().unwrap().totals;
            let decided: u64 = totals.by_reason.iter().map(|tally| tally.packets).sum();
            assert_eq!(totals.received.packets, decided);
            decided
        })
    }

    pub fn counted(&self, limit: &str) -> Counted {
        either!(self, dataplane => {
            let count = dataplane.count(LimitId::of(limit)).unwrap().unwrap();
            Counted { offered: count.offered_tokens(), passed: count.admitted_tokens() }
        })
    }

    /// Returns grant, floor and expiry of a limit as text, since the versions have different types.
    pub fn held(&self, limit: &str) -> String {
        either!(self, dataplane => {
            let held = dataplane.held(LimitId::of(limit)).unwrap().unwrap();
            format!("{:?} {:?} {:?}", held.amount, held.floor, held.expires)
        })
    }
}

const ARGUMENTS: &str = "WEIR_TEST_LOADER";
const LOADED: &str = "loaded: ";

/// Starts a process that loads a data plane and then waits to be killed. With a step, it kills itself there.
/// The process runs the test `another_process` of `module`, which is the caller's `module_path!()`.
pub fn start(module: &str, options: &LoadOptions, build: Build, step: Option<Step>) -> Child {
    let (_program, module) = module.split_once("::").unwrap();
    let arguments = [
        options.bpffs.display().to_string(),
        options.interfaces.group(),
        build.is_other.to_string(),
        build.limit_slots.to_string(),
        build.key_slots.to_string(),
        step.map_or(0, |step| step as u32).to_string(),
    ];
    let mut child = Command::new(env::current_exe().unwrap())
        .args(["--exact", "--ignored", "--nocapture"])
        .arg(format!("{module}::another_process"))
        .env(ARGUMENTS, arguments.join(" "))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    // A name that matches no test is no error for the harness. Single bytes leave the rest for `outcome`.
    let lines = BufReader::with_capacity(1, child.stdout.as_mut().unwrap()).lines();
    let count = lines
        .map_while(Result::ok)
        .find(|line| line.starts_with("running "));
    assert_eq!(count.as_deref(), Some("running 1 test"), "in {module}");
    child
}

/// Returns the result of the process's loading; `None` if it was killed first.
pub fn outcome(child: &mut Child) -> Option<String> {
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    // The test harness prints the test's name first.
    lines
        .map_while(Result::ok)
        .find_map(|line| Some(line.split_once(LOADED)?.1.to_owned()))
}

/// Runs the other process. Call this in an ignored test with the name `another_process`.
pub fn be_started(policy: Policy) {
    let Ok(arguments) = env::var(ARGUMENTS) else {
        return;
    };
    // Nothing passes during a handover. With a higher priority, a busy machine delays it as little as the
    // packets.
    // SAFETY: the call takes no pointers.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, -15) };
    let words: Vec<&str> = arguments.split(' ').collect();
    let number = |index: usize| -> u32 { words[index].parse().unwrap() };
    let build = Build {
        is_other: words[2] == "true",
        limit_slots: number(3),
        key_slots: number(4),
    };
    if let Some(step) = Step::ALL.into_iter().find(|step| *step as u32 == number(5)) {
        weir_loader::kill_after(step);
        let index = Step::ALL.iter().position(|one| *one == step).unwrap();
        other::kill_after(other::Step::ALL[index]);
    }
    let options = LoadOptions {
        group: "test".to_owned(),
        mode: AttachMode::Native,
        ..LoadOptions::new(
            super::named(&Vec::from_iter(words[1].split('+'))),
            words[0].into(),
        )
    };
    let loaded = build.load(&build.fit(options, Some(policy)));
    let said = match &loaded {
        Ok(_) => "yes",
        Err(error) => error,
    };
    println!("{LOADED}{said}");
    let _ = std::io::stdin().read(&mut [0]);
}
