//! The state of all regions and of the links between them, with its actions and invariants.

use weir_model::regions::Places;
use weir_sim::regions::files::{NAMES, fleet_id, founded};

use super::{
    cases::{Case, Command, REGIONS},
    region::{Input, Regions, WINDOWS},
};
use crate::violation::BrokenInvariant;

/// A step. News that are not sent are lost.
#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Run(Command),
    Enforce(usize),
    Confirm(usize),
    Send {
        from: usize,
        to: usize,
    },
    /// The network keeps the present news of a region.
    Delay(usize),
    /// These news reach a region, and stay in the network.
    DeliverLate(usize),
    AdvanceClocks,
}

/// A state. Regions and news are given by number.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct World {
    regions: [usize; REGIONS],
    commands_run: usize,
    late_news: Option<usize>,
    time: u64,
}

impl World {
    /// Returns the world in which all regions have confirmed the first portions.
    pub(super) fn settled(case: &Case, regions: &mut Regions) -> Self {
        let first = Input::Receive(regions.number_news(founded(&case.percents).into()));
        let joined = std::array::from_fn(|index| {
            let outside = regions.outside(index);
            regions.after(outside, first, 0)
        });
        let mut world = Self {
            regions: joined,
            commands_run: 0,
            late_news: None,
            time: 0,
        };
        while let Some(next) = world.progress(regions) {
            world = next;
        }
        world
    }

    /// Checks this state, and returns those that can follow it.
    pub(super) fn successors(
        &self,
        case: &Case,
        regions: &mut Regions,
    ) -> Result<Vec<(Action, Self)>, BrokenInvariant> {
        self.check_places(regions)?;
        if self.progress(regions).is_none() {
            self.check_settled(regions)?;
        }
        let mut actions = Vec::from_iter(actions_of_regions());
        actions.extend(
            case.commands
                .get(self.commands_run)
                .copied()
                .map(Action::Run),
        );
        if self.late_news.is_some() {
            actions.extend((0..REGIONS).map(Action::DeliverLate));
        } else if self.time == 0 {
            actions.extend((0..REGIONS).map(Action::Delay));
            actions.push(Action::AdvanceClocks);
        }
        let successors = actions
            .into_iter()
            .filter_map(|action| Some((action, self.after(action, regions)?)));
        Ok(successors.collect())
    }

    /// Returns the state after an action; `None` if that changes nothing.
    fn after(&self, action: Action, regions: &mut Regions) -> Option<Self> {
        let mut next = *self;
        let news_of = |index: usize| Some(regions.at(self.regions[index]).state.as_ref()?.1);
        let (index, input) = match action {
            Action::Run(Command::Apply(index, percents)) => (index, Input::Apply(percents)),
            Action::Run(Command::Admit(index, other)) => (index, Input::Admit(other)),
            Action::Enforce(index) => (index, Input::Enforce),
            Action::Confirm(index) => (index, Input::Confirm),
            Action::Send { from, to } => (to, Input::Receive(news_of(from)?)),
            Action::DeliverLate(to) => (to, Input::Receive(self.late_news?)),
            Action::Delay(from) => {
                next.late_news = Some(news_of(from)?);
                return Some(next);
            }
            Action::AdvanceClocks => {
                next.time += 1;
                return Some(next);
            }
        };
        next.commands_run += usize::from(matches!(action, Action::Run(_)));
        next.regions[index] = regions.after(self.regions[index], input, self.time);
        (next != *self).then_some(next)
    }

    /// Returns the state after a step that the leaders take by themselves, if one changes anything.
    fn progress(&self, regions: &mut Regions) -> Option<Self> {
        actions_of_regions().find_map(|action| {
            self.after(action, regions).filter(|_| match action {
                Action::Send { from, to } => {
                    self.dials(from, to, regions) || self.dials(to, from, regions)
                }
                _ => true,
            })
        })
    }

    fn dials(&self, from: usize, to: usize, regions: &Regions) -> bool {
        let state = regions.at(self.regions[from]).state.as_ref();
        state.is_some_and(|(state, _)| state.others().any(|other| other.name == NAMES[to]))
    }

    /// Checks P1.
    fn check_places(&self, regions: &Regions) -> Result<(), BrokenInvariant> {
        for (one, other) in pairs().filter(|(one, other)| one < other) {
            let [first, second] = [one, other].map(|index| &regions.at(self.regions[index]).usage);
            let overlaps =
                |&window: &usize| first.windows[window] & second.windows[window] != Places::NONE;
            let when = match (0..WINDOWS).find(overlaps) {
                _ if first.now & second.now != Places::NONE => "now".to_owned(),
                Some(window) => format!("in window {window}"),
                None => continue,
            };
            return Err(BrokenInvariant {
                invariant: "P1",
                what: format!(
                    "{} and {} use the same places {when}",
                    NAMES[one], NAMES[other]
                ),
            });
        }
        Ok(())
    }

    /// Checks P2.
    fn check_settled(&self, regions: &Regions) -> Result<(), BrokenInvariant> {
        let all = self.regions.map(|number| regions.at(number));
        let records = all
            .iter()
            .filter_map(|region| Some(region.state.as_ref()?.0.record()));
        let highest = records.max_by_key(|record| record.position());
        for (index, region) in all.iter().enumerate() {
            let own = highest.and_then(|record| record.region_of(fleet_id(index)));
            let due = own.map_or(Places::NONE, |own| own.places);
            if [region.usage.now, region.usage.windows[WINDOWS - 1]] != [due; 2] {
                return Err(BrokenInvariant {
                    invariant: "P2",
                    what: format!("{} never has its {} %", NAMES[index], due.percent()),
                });
            }
        }
        Ok(())
    }
}

fn actions_of_regions() -> impl Iterator<Item = Action> {
    let local = (0..REGIONS).flat_map(|index| [Action::Enforce(index), Action::Confirm(index)]);
    local.chain(pairs().map(|(from, to)| Action::Send { from, to }))
}

fn pairs() -> impl Iterator<Item = (usize, usize)> {
    let all = (0..REGIONS).flat_map(|one| (0..REGIONS).map(move |other| (one, other)));
    all.filter(|(one, other)| one != other)
}
