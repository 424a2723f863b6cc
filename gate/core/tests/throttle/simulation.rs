//! The discrete-event simulation.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use weir_bucket::mix;
use weir_gate_core::{
    TICK,
    throttle::{
        Arrival, Completion, Ended, Fleet, Level, MAX_QUEUED, Request, Status, Throttle, Ticket,
    },
};

use super::{
    records::{End, Record, Records},
    scenario::{Load, Pace, Random, Reply, Scenario},
};

/// The deadline that gates see: the default timeout of a route.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The time that a client needs to react.
const TURNAROUND: f64 = 0.000_5;

enum Event {
    Send { load: usize, attempt: u32 },
    Tick { gate: usize },
    Expire(usize, Ticket),
    ClientTimeout(usize),
    Worked(usize),
    Answer(usize, Completion),
}

enum Stage {
    Queued(Ticket),
    Passed(f64),
    Ended,
}

struct Call {
    record: Record,
    gate: usize,
    customer: u64,
    attempt: u32,
    stage: Stage,
}

struct Job {
    call: usize,
    time: f64,
    is_stream: bool,
}

struct Simulation<'a> {
    scenario: &'a Scenario,
    random: Random,
    now: f64,
    /// Events by their time and number. The bits of positive numbers sort as the numbers do.
    events: BTreeMap<(u64, u64), Event>,
    scheduled: u64,
    gates: Vec<Throttle<usize>>,
    /// The level and the requests in flight that each gate sent at its last tick.
    levels: Vec<Option<(Level, u32)>>,
    calls: Vec<Call>,
    in_flight: u32,
    backlog: VecDeque<Job>,
    busy_workers: usize,
}

impl Scenario {
    /// Runs the scenario with the seeds from 0 to `runs`.
    pub(crate) fn run(&self, runs: u64) -> Records {
        let all = (0..runs).flat_map(|seed| Simulation::new(self, seed).run());
        Records {
            all: all.collect(),
            runs,
        }
    }
}

impl<'a> Simulation<'a> {
    fn new(scenario: &'a Scenario, seed: u64) -> Self {
        Self {
            scenario,
            random: Random(mix(seed)),
            now: 0.0,
            events: BTreeMap::new(),
            scheduled: 0,
            gates: (0..scenario.gates).map(|_| Throttle::default()).collect(),
            levels: vec![None; scenario.gates],
            calls: Vec::new(),
            in_flight: 0,
            backlog: VecDeque::new(),
            busy_workers: 0,
        }
    }

    fn run(mut self) -> Vec<Record> {
        for gate in 0..self.gates.len() {
            let phase = self.random.uniform() * TICK.as_secs_f64();
            self.after(phase, Event::Tick { gate });
        }
        (0..self.scenario.loads.len()).for_each(|load| self.plan(load));
        let ends = self.scenario.loads.iter().map(|load| load.during.end);
        let end = ends.fold(0.0, f64::max) + self.scenario.client_timeout;
        while let Some(((time, _), event)) = self.events.pop_first()
            && f64::from_bits(time) <= end
        {
            self.now = f64::from_bits(time);
            self.handle(event);
        }
        self.calls.into_iter().map(|call| call.record).collect()
    }

    /// Schedules the first requests of a load.
    fn plan(&mut self, load: usize) {
        let start = self.scenario.loads[load].during.start;
        match self.scenario.loads[load].pace {
            Pace::Clients(count) | Pace::Burst(count) => {
                (0..count).for_each(|_| self.after(start, Event::Send { load, attempt: 0 }));
            }
            Pace::Rate(..) => self.plan_arrival(load, start),
        }
    }

    /// Schedules the next random arrival after `time`.
    fn plan_arrival(&mut self, load: usize, mut time: f64) {
        let Load { pace, during, .. } = &self.scenario.loads[load];
        let &Pace::Rate(first, last) = pace else {
            return;
        };
        let most = first.max(last);
        loop {
            time -= self.random.uniform().ln() / most;
            let progress = (time - during.start) / (during.end - during.start);
            if time >= during.end {
                return;
            } else if self.random.uniform() * most <= first + (last - first) * progress {
                return self.after(time - self.now, Event::Send { load, attempt: 0 });
            }
        }
    }

    fn handle(&mut self, event: Event) {
        let now = self.clock();
        let gate = match event {
            Event::Send { load, attempt } => {
                if attempt == 0 {
                    self.plan_arrival(load, self.now);
                }
                self.send(load, attempt)
            }
            Event::Tick { gate } => {
                self.levels[gate] = None;
                let others = self.levels.iter().flatten();
                let fleet = others.fold(Fleet::default(), |all, one| all.with(one.0, one.1));
                self.gates[gate].tick(fleet, now);
                let Status {
                    level, in_flight, ..
                } = self.gates[gate].status();
                self.levels[gate] = Some((level, in_flight));
                self.after(TICK.as_secs_f64(), Event::Tick { gate });
                gate
            }
            Event::Expire(call, ticket) => {
                let gate = self.calls[call].gate;
                if self.gates[gate].expire(ticket, now).is_some() {
                    self.end(call, End::Refused);
                }
                gate
            }
            Event::ClientTimeout(call) => self.finish(call, Completion::Abandoned),
            Event::Answer(call, outcome) => self.finish(call, outcome),
            Event::Worked(call) => {
                self.busy_workers -= 1;
                self.work();
                self.finish(call, Completion::Answered)
            }
        };
        if gate < self.gates.len() {
            self.decide(gate);
        }
    }

    fn decide(&mut self, gate: usize) {
        let now = self.clock();
        while let Some((call, decision)) = self.gates[gate].next_decision(now) {
            match decision {
                Ok(()) => self.pass(call),
                Err(_) => self.end(call, End::Refused),
            }
        }
        let status = self.gates[gate].status();
        assert!(status.queued == 0 || status.in_flight >= status.limit);
        assert!(status.queued <= MAX_QUEUED);
    }

    /// Sends a request, and returns its gate.
    fn send(&mut self, load: usize, attempt: u32) -> usize {
        let (source, call, now) = (&self.scenario.loads[load], self.calls.len(), self.clock());
        let mut pick = |count: usize| ((1.0 - self.random.uniform()) * count as f64) as usize;
        let gate = source.gate.unwrap_or(pick(self.gates.len()));
        let request = Request {
            priority: source.priority,
            customer: mix((load << 32 | pick(source.customers)) as u64 + 1),
            time_left: TIMEOUT,
        };
        self.calls.push(Call {
            record: Record {
                load,
                sent: self.now,
                latency: 0.0,
                in_flight: self.in_flight,
                end: None,
            },
            gate,
            customer: request.customer,
            attempt,
            stage: Stage::Ended,
        });
        let throttle = self.gates.get_mut(gate);
        match throttle.map_or(Arrival::Passed, |one| one.arrive(&request, || call, now)) {
            Arrival::Passed => self.pass(call),
            Arrival::Refused(_) => self.end(call, End::Refused),
            Arrival::Queued { ticket, patience } => {
                self.calls[call].stage = Stage::Queued(ticket);
                self.after(patience.as_secs_f64(), Event::Expire(call, ticket));
            }
        }
        if self.calls[call].record.end.is_none() {
            let timeout = source.timeout.unwrap_or(self.scenario.client_timeout);
            self.after(timeout, Event::ClientTimeout(call));
        }
        gate
    }

    fn pass(&mut self, call: usize) {
        self.calls[call].stage = Stage::Passed(self.now);
        self.in_flight += 1;
        let reply = match self.scenario.loads[self.calls[call].record.load].work {
            Some(time) => Reply::Work(time),
            None => (self.scenario.reply)(self.now, &mut self.random),
        };
        let outcome = match reply {
            Reply::Work(time) | Reply::Stream(time) => {
                let is_stream = matches!(reply, Reply::Stream(_));
                self.backlog.push_back(Job {
                    call,
                    time,
                    is_stream,
                });
                return self.work();
            }
            Reply::Cached => Completion::Answered,
            Reply::Error => Completion::Failed,
            Reply::Unavailable => Completion::Overloaded,
            Reply::Silence => return,
        };
        self.after(0.001, Event::Answer(call, outcome));
    }

    fn work(&mut self) {
        if self.busy_workers < self.scenario.workers
            && let Some(job) = self.backlog.pop_front()
        {
            self.busy_workers += 1;
            self.after(job.time, Event::Worked(job.call));
            if job.is_stream {
                self.after(0.001, Event::Answer(job.call, Completion::Answered));
            }
        }
    }

    /// Ends a request unless it has ended already, and returns its gate.
    fn finish(&mut self, call: usize, outcome: Completion) -> usize {
        let gate = self.calls[call].gate;
        match self.calls[call].stage {
            Stage::Ended => return gate,
            Stage::Queued(ticket) => assert_eq!(self.gates[gate].cancel(ticket), Some(call)),
            Stage::Passed(time) => {
                self.in_flight -= 1;
                if let Some(throttle) = self.gates.get_mut(gate) {
                    let [latency, waited] = [self.now - time, time - self.calls[call].record.sent]
                        .map(Duration::from_secs_f64);
                    let ended = Ended {
                        outcome,
                        customer: self.calls[call].customer,
                        waited,
                        latency,
                    };
                    throttle.finish(&ended, Duration::from_secs_f64(self.now));
                }
            }
        }
        let end = match outcome {
            Completion::Answered => End::Answered,
            Completion::Abandoned => End::TimedOut,
            Completion::Overloaded | Completion::Failed => End::Failed,
        };
        self.end(call, end);
        gate
    }

    fn end(&mut self, call: usize, end: End) {
        let call = &mut self.calls[call];
        call.stage = Stage::Ended;
        call.record.end = Some(end);
        call.record.latency = self.now - call.record.sent;
        let (load, attempt) = (call.record.load, call.attempt + 1);
        let source = &self.scenario.loads[load];
        if end != End::Answered && attempt <= source.retries {
            self.after(TURNAROUND, Event::Send { load, attempt });
        } else if matches!(source.pace, Pace::Clients(_)) && self.now < source.during.end {
            let pause = if end == End::Refused {
                0.02
            } else {
                TURNAROUND
            };
            self.after(pause, Event::Send { load, attempt: 0 });
        }
    }

    fn after(&mut self, delay: f64, event: Event) {
        self.scheduled += 1;
        let time = (self.now + delay).to_bits();
        self.events.insert((time, self.scheduled), event);
    }

    fn clock(&self) -> Duration {
        Duration::from_secs_f64(self.now)
    }
}
