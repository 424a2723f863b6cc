//! The conversions of the rows of users. Every message has a meaning: the rows ignore an arm that does not exist, and
//! cap all values.

use weir_experiment::rows::{
    Batch, Changes, Event, Exposure, Intake, Losses, Moment, Step, Total, Values,
};

use crate::tallies::v1::{self, rows_step::Kind};

impl From<Values> for v1::MetricValues {
    fn from([first, second, third, fourth]: Values) -> Self {
        Self {
            first,
            second,
            third,
            fourth,
        }
    }
}

impl From<v1::MetricValues> for Values {
    fn from(values: v1::MetricValues) -> Self {
        [values.first, values.second, values.third, values.fourth]
    }
}

impl From<Event> for v1::UserEvent {
    fn from(event: Event) -> Self {
        Self {
            user: event.user,
            arm: event.arm.into(),
            at: event.at.0,
            outcome: event.values.map(Into::into),
        }
    }
}

impl From<v1::UserEvent> for Event {
    fn from(event: v1::UserEvent) -> Self {
        Self {
            user: event.user,
            arm: event.arm.try_into().unwrap_or(u8::MAX),
            at: Moment(event.at),
            values: event.outcome.map(Into::into),
        }
    }
}

impl From<Batch> for v1::EventBatch {
    fn from(batch: Batch) -> Self {
        Self {
            experiment: 0,
            id: batch.id,
            events: batch.events.into_iter().map(Into::into).collect(),
            dropped: batch.dropped,
        }
    }
}

impl From<v1::EventBatch> for Batch {
    fn from(batch: v1::EventBatch) -> Self {
        Self {
            id: batch.id,
            events: batch.events.into_iter().map(Into::into).collect(),
            dropped: batch.dropped,
        }
    }
}

impl From<Changes> for v1::RowChanges {
    fn from(changes: Changes) -> Self {
        let exposure = |Exposure { user, arm, at }| {
            Event {
                user,
                arm,
                at,
                values: None,
            }
            .into()
        };
        let total = |total: Total| v1::UserTotal {
            user: total.user,
            origin: total.origin,
            values: Some(total.values.into()),
        };
        let losses = |(origin, losses): (u32, Losses)| v1::UncountedEvents {
            origin,
            never_exposed: losses.never_exposed,
            late: losses.late,
            dropped: losses.dropped,
        };
        Self {
            excluded: changes.excluded,
            exposures: changes.exposures.into_iter().map(exposure).collect(),
            totals: changes.totals.into_iter().map(total).collect(),
            losses: changes.losses.into_iter().map(losses).collect(),
        }
    }
}

impl From<v1::RowChanges> for Changes {
    fn from(changes: v1::RowChanges) -> Self {
        let exposure = |Event { user, arm, at, .. }| Exposure { user, arm, at };
        let total = |total: v1::UserTotal| Total {
            user: total.user,
            origin: total.origin,
            values: total.values.unwrap_or_default().into(),
        };
        let losses = |one: v1::UncountedEvents| {
            (
                one.origin,
                Losses {
                    never_exposed: one.never_exposed,
                    late: one.late,
                    dropped: one.dropped,
                },
            )
        };
        Self {
            excluded: changes.excluded,
            exposures: changes
                .exposures
                .into_iter()
                .map(Event::from)
                .map(exposure)
                .collect(),
            totals: changes.totals.into_iter().map(total).collect(),
            losses: changes.losses.into_iter().map(losses).collect(),
        }
    }
}

impl From<Step> for Kind {
    fn from(step: Step) -> Self {
        match step {
            Step::Take(batch) => Self::Take(batch.into()),
            Step::Merge(changes) => Self::Merge(changes.into()),
            Step::Wait => Self::Wait(true),
            Step::Resume(intake) => {
                let (waiting, waited) = intake
                    .waiting
                    .into_iter()
                    .map(|(event, seconds)| (v1::UserEvent::from(event), seconds))
                    .unzip();
                Self::Resume(v1::RowsIntake {
                    origin: intake.origin,
                    receipts: intake.receipts,
                    waiting,
                    waited,
                })
            }
        }
    }
}

impl From<Kind> for Step {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Take(batch) => Self::Take(batch.into()),
            Kind::Merge(changes) => Self::Merge(changes.into()),
            Kind::Wait(_) => Self::Wait,
            Kind::Resume(intake) => Self::Resume(Intake {
                origin: intake.origin,
                receipts: intake.receipts,
                waiting: intake
                    .waiting
                    .into_iter()
                    .map(Event::from)
                    .zip(intake.waited)
                    .collect(),
            }),
        }
    }
}
