//! The operators' commands in each part of the scope.

/// The number of fleets.
pub(super) const REGIONS: usize = 3;

const US: usize = 0;
const EU: usize = 1;
const AP: usize = 2;

/// A command that makes a record from the one that a region has at that time.
#[derive(Clone, Copy, Debug)]
pub(super) enum Command {
    /// A region applies a file with these portions, and with itself as the source. 0 leaves a region out.
    Apply(usize, [u32; REGIONS]),
    /// The first region admits the fleet of the second.
    Admit(usize, usize),
}

/// A world whose source is `us`, and the commands that change it.
#[derive(Debug)]
pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) percents: [u32; REGIONS],
    /// They run in this order, at any times. Two records compete if the second is made before the first has arrived.
    pub(super) commands: &'static [Command],
}

pub(super) const CASES: [Case; 6] = [
    Case {
        name: "a region is removed before another change",
        percents: [40, 35, 25],
        commands: &[
            Command::Apply(US, [50, 50, 0]),
            Command::Apply(US, [40, 60, 0]),
        ],
    },
    Case {
        name: "a region is added",
        percents: [50, 50, 0],
        commands: &[
            Command::Apply(US, [40, 35, 25]),
            Command::Admit(US, AP),
            Command::Apply(EU, [30, 70, 0]),
        ],
    },
    Case {
        name: "two regions become the source",
        percents: [40, 35, 25],
        commands: &[
            Command::Apply(EU, [40, 50, 10]),
            Command::Apply(AP, [55, 35, 10]),
        ],
    },
    Case {
        name: "a new source takes back what the old one gave",
        percents: [40, 35, 25],
        commands: &[
            Command::Apply(US, [20, 35, 45]),
            Command::Apply(EU, [50, 35, 15]),
        ],
    },
    Case {
        name: "the losing record removes a region",
        percents: [40, 35, 25],
        commands: &[
            Command::Apply(US, [65, 35, 0]),
            Command::Apply(EU, [30, 35, 35]),
        ],
    },
    Case {
        name: "the winning record removes a region",
        percents: [40, 35, 25],
        commands: &[
            Command::Apply(US, [30, 35, 35]),
            Command::Apply(EU, [40, 60, 0]),
        ],
    },
];
