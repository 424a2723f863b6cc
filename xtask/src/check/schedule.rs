//! Decides which jobs run at the same time. It performs nothing.
//!
//! Tests and fleets often wait for leases and timeouts. Compilers and suites that only compute run beside them with a
//! lower priority, and use that time.

/// A kind of work. Each lane runs one job at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Builds and lints, which hold Cargo's lock.
    Cargo,
    /// Suites that need no clock.
    Computing,
    /// Steps with fleets, and tests with timers, sockets and servers. Two of them would delay each other's timers.
    Waiting,
}

impl Lane {
    /// The lanes of a job that needs the machine to itself.
    pub(super) const ALL: &[Self] = &[Self::Cargo, Self::Computing, Self::Waiting];

    /// Returns the change of niceness for its jobs. A job with 10 less gets nine tenths of a CPU that it shares. None
    /// is above 0, since any other busy program would then starve it.
    pub(super) const fn niceness(self) -> i8 {
        match self {
            Self::Computing => 0,
            // Other lanes wait for builds.
            Self::Cargo => -2,
            Self::Waiting => -12,
        }
    }
}

/// The demands of a build or a suite.
#[derive(Debug)]
pub(super) struct Job {
    pub lanes: &'static [Lane],
    /// The indexes of the jobs that must have passed before it starts. Each is lower than its own.
    pub needs: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Pending,
    Running,
    Passed,
    /// It has failed, or a job that it needs has.
    Failed,
}

/// The state of all jobs of a run.
///
/// Invariants: no two running jobs share a lane, and the jobs of a lane start in their order.
#[derive(Debug)]
pub(super) struct Schedule {
    jobs: Vec<Job>,
    states: Vec<State>,
    /// True if no job may start before an earlier one, even if its lanes are free.
    is_strict: bool,
}

impl Schedule {
    pub(super) fn new(jobs: Vec<Job>, is_strict: bool) -> Self {
        Self {
            states: vec![State::Pending; jobs.len()],
            jobs,
            is_strict,
        }
    }

    /// Returns the jobs that start now, from among the first `count`.
    pub(super) fn start(&mut self, count: usize) -> Vec<usize> {
        let running = self.running().flat_map(|index| self.jobs[index].lanes);
        let mut taken = Vec::from_iter(running.copied());
        let mut started = Vec::new();
        for (index, job) in self.jobs.iter().enumerate().take(count) {
            if self.states[index] != State::Pending {
                continue;
            }
            let needs = Vec::from_iter(job.needs.iter().map(|need| self.states[*need]));
            if needs.contains(&State::Failed) {
                self.states[index] = State::Failed;
                continue;
            }
            let is_ready = needs.iter().all(|state| *state == State::Passed);
            if is_ready && !job.lanes.iter().any(|lane| taken.contains(lane)) {
                self.states[index] = State::Running;
                started.push(index);
            } else if self.is_strict {
                break;
            }
            // A job that must wait keeps its lanes from later ones.
            taken.extend(job.lanes);
        }
        started
    }

    pub(super) fn end(&mut self, index: usize, has_passed: bool) {
        self.states[index] = if has_passed {
            State::Passed
        } else {
            State::Failed
        };
    }

    pub(super) fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.jobs.len()).filter(|index| self.states[*index] == State::Running)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CARGO: &[Lane] = &[Lane::Cargo];
    const COMPUTING: &[Lane] = &[Lane::Computing];
    const WAITING: &[Lane] = &[Lane::Waiting];

    /// Ends all running jobs in each round, and returns the jobs that start in each.
    fn rounds(
        jobs: &[(&'static [Lane], &[usize])],
        is_strict: bool,
        failing: &[usize],
    ) -> Vec<Vec<usize>> {
        let job = |&(lanes, needs): &(_, &[usize])| Job {
            lanes,
            needs: needs.to_vec(),
        };
        let mut schedule = Schedule::new(jobs.iter().map(job).collect(), is_strict);
        let round = || {
            let started = schedule.start(usize::MAX);
            for &index in &started {
                schedule.end(index, !failing.contains(&index));
            }
            (!started.is_empty()).then_some(started)
        };
        std::iter::from_fn(round).collect()
    }

    #[test]
    fn the_background_runs_beside_the_foreground_and_between_the_other_steps() {
        let jobs: [(_, &[usize]); 6] = [
            (CARGO, &[]),
            (WAITING, &[0]),
            (WAITING, &[0]),
            (COMPUTING, &[0]),
            (CARGO, &[]),
            (Lane::ALL, &[]),
        ];
        assert_eq!(
            rounds(&jobs, false, &[]),
            [&[0][..], &[1, 3, 4], &[2], &[5]]
        );
    }

    #[test]
    fn a_failure_stops_only_the_jobs_that_need_it() {
        let jobs: [(_, &[usize]); 5] = [
            (CARGO, &[]),
            (WAITING, &[0]),
            (WAITING, &[]),
            (WAITING, &[]),
            (Lane::ALL, &[]),
        ];
        assert_eq!(rounds(&jobs, false, &[0, 2]), [[0], [2], [3], [4]]);
    }

    #[test]
    fn a_strict_schedule_starts_no_far_job_before_a_near_one() {
        let jobs: [(_, &[usize]); 3] = [(WAITING, &[]), (WAITING, &[]), (COMPUTING, &[])];
        assert_eq!(rounds(&jobs, true, &[]), [&[0][..], &[1, 2]]);
        assert_eq!(rounds(&jobs, false, &[]), [&[0, 2][..], &[1]]);
    }

    #[test]
    fn each_job_runs_once_with_its_lanes_to_itself() {
        let lanes = [
            CARGO,
            COMPUTING,
            WAITING,
            &[Lane::Waiting, Lane::Cargo],
            Lane::ALL,
        ];
        for seed in 0..500 {
            let mut random = fastrand::Rng::with_seed(seed);
            let jobs = Vec::from_iter((0..random.usize(1..30)).map(|index| Job {
                lanes: lanes[random.usize(..lanes.len())],
                needs: (0..index).filter(|_| random.u8(..8) == 0).collect(),
            }));
            let allowed = random.usize(..=jobs.len());
            let mut schedule = Schedule::new(jobs, random.bool());
            let mut ended = Vec::new();
            loop {
                for index in schedule.start(allowed) {
                    let needs = &schedule.jobs[index].needs;
                    assert!(needs.iter().all(|need| ended.contains(need)), "seed {seed}");
                }
                let running = Vec::from_iter(schedule.running());
                for lane in Lane::ALL {
                    let users = running
                        .iter()
                        .filter(|index| schedule.jobs[**index].lanes.contains(lane));
                    assert!(users.count() <= 1, "seed {seed}");
                }
                let Some(index) = random.choice(running) else {
                    break;
                };
                schedule.end(index, true);
                ended.push(index);
            }
            ended.sort_unstable();
            assert!(ended.into_iter().eq(0..allowed), "seed {seed}");
        }
    }
}
