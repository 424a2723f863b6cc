//! Catalogue of scopes. Each covers one subject.

use weir_model::Scale;

use crate::scope::{InitialState, Pace, Scope, Terms};

const fn terms(budget: u64, floor: u64) -> Terms {
    terms_in_units(0, budget, floor)
}

/// Returns terms in units of 2^-`fraction_bits` tokens.
const fn terms_in_units(fraction_bits: u8, budget: u64, floor: u64) -> Terms {
    Terms {
        budget,
        floor,
        scale: Scale { fraction_bits },
    }
}

/// Everything except changes of members and policies.
const EVERYTHING: Scope = Scope {
    name: "everything",
    about: "three hosts share six tokens, floors of one; three leaders; every fault",
    leaders: 3,
    steps: 7,
    restarts: 2,
    reboots: 1,
    sessions: 1,
    duplicates: 3,
    capacity: 2,
    pauses: true,
    late_reports: true,
    late_answers: true,
    reads_term: true,
    shifts: 2,
    policies: &[terms(6, 1)],
    unknown_outcomes: true,
    ..Scope::SMALL
};

/// Changes of policies, with few other faults.
const POLICIES: Scope = Scope {
    name: "",
    about: "",
    leaders: 2,
    steps: 7,
    restarts: 3,
    ..Scope::SMALL
};

/// Scopes that are too large to explore; they are tested with random walks.
pub const RANDOM_WALK_SCOPES: [Scope; 19] = [
    Scope {
        name: "token",
        about: "one indivisible token, no floors, two leaders",
        steps: 7,
        ..Scope::SMALL
    },
    Scope {
        name: "shares",
        about: "six tokens in shares that move, no floors, two leaders, a restart, pauses",
        steps: 7,
        policies: &[terms(6, 0)],
        restarts: 1,
        pauses: true,
        late_answers: true,
        capacity: 2,
        duplicates: 2,
        ..Scope::SMALL
    },
    EVERYTHING,
    Scope {
        name: "reminders",
        about: "four hosts share six tokens, three of them vote; two leaders, in sixths of a lease",
        hosts: 4,
        members: 4,
        pace: Pace::SIXTHS,
        steps: 10,
        policies: &[terms(6, 0)],
        late_answers: true,
        capacity: 2,
        duplicates: 1,
        ..Scope::SMALL
    },
    Scope {
        name: "joins",
        about: "a fourth host joins three that hold the whole budget; every fault",
        hosts: 4,
        policies: &[terms(4, 1)],
        joins: true,
        shifts: 0,
        ..EVERYTHING
    },
    Scope {
        name: "voters",
        about: "four terms, each with different voters; restarts, pauses, duplicates",
        leaders: 4,
        voters: &[&[0, 1, 2], &[2], &[1]],
        sessions: 0,
        reboots: 0,
        ..EVERYTHING
    },
    Scope {
        name: "cut",
        about: "six tokens become three, and voters may lose the old leader's register meanwhile",
        policies: &[terms(6, 1), terms(3, 1)],
        restarts: 1,
        ..POLICIES
    },
    Scope {
        name: "cut, unwritten",
        about: "all hosts have acknowledged three tokens, ZooKeeper still has six, voters lose their state",
        initial_state: InitialState::PolicyUnwritten,
        policies: &[terms(6, 1), terms(3, 1)],
        steps: 5,
        ..POLICIES
    },
    Scope {
        name: "cut, remembered",
        about: "all hosts have acknowledged three tokens, ZooKeeper still has six, voters keep their state",
        initial_state: InitialState::PolicyUnwritten,
        policies: &[terms(6, 1), terms(3, 1)],
        steps: 4,
        restarts: 0,
        promises_early: true,
        ..POLICIES
    },
    Scope {
        name: "larger floors",
        about: "floors rise from none to one; voters lose their state",
        initial_state: InitialState::PolicyReady,
        policies: &[terms(6, 0), terms(6, 1)],
        ..POLICIES
    },
    Scope {
        name: "smaller floors",
        about: "floors fall from two to none, and one host demands the whole free budget",
        initial_state: InitialState::PolicyReady,
        policies: &[terms(6, 2), terms(6, 0)],
        shifts: 2,
        restarts: 0,
        steps: 4,
        ..POLICIES
    },
    Scope {
        name: "policies",
        about: "six tokens and floors of one become three and none, then six and two",
        policies: &[terms(6, 1), terms(3, 0), terms(6, 2)],
        restarts: 1,
        sessions: 0,
        ..EVERYTHING
    },
    Scope {
        name: "raise",
        about: "floors rise from none to two of six, then fall to one; the budget is one token short",
        policies: &[terms(6, 0), terms(6, 2), terms(6, 1)],
        shifts: 0,
        leaders: 3,
        ..EVERYTHING
    },
    Scope {
        name: "leaves",
        about: "one of four is removed, or powered off for good and removed; voters change",
        hosts: 4,
        members: 4,
        voters: &[&[0, 1, 2], &[1, 2, 3]],
        removals: 1,
        restarts: 1,
        joins: true,
        sessions: 1,
        ..EVERYTHING
    },
    Scope {
        name: "forgets",
        about: "one of four is silent, is forgotten after two leases, and may join again; every fault",
        initial_state: InitialState::Silent,
        hosts: 4,
        members: 4,
        steps: 11,
        forgets_in: &[0],
        joins: true,
        ..EVERYTHING
    },
    Scope {
        name: "forgets later",
        about: "a policy adds `forget_after`, and the next one drops it; one of four has missed the key",
        initial_state: InitialState::Silent,
        hosts: 4,
        members: 4,
        steps: 11,
        policies: &[terms(6, 1), terms(6, 1), terms(6, 1)],
        forgets_in: &[1],
        joins: true,
        restarts: 1,
        reboots: 1,
        unknown_outcomes: true,
        ..POLICIES
    },
    Scope {
        name: "deposed",
        about: "the first of two leaders continues after two of three voters have promised the second's term",
        initial_state: InitialState::Deposed,
        pace: Pace::SIXTHS,
        steps: 8,
        policies: &[terms(6, 0)],
        late_answers: true,
        capacity: 2,
        ..Scope::SMALL
    },
    Scope {
        name: "sixths",
        about: "as `everything`, in sixths of a lease, so that leaders send reminders",
        pace: Pace::SIXTHS,
        steps: 14,
        ..EVERYTHING
    },
    Scope {
        name: "units",
        about: "six tokens become three in units four times as coarse, then six in finer ones; leases are carried",
        initial_state: InitialState::PolicyReady,
        policies: &[
            terms_in_units(2, 6, 1),
            terms(3, 0),
            terms_in_units(3, 6, 1),
        ],
        restarts: 1,
        sessions: 1,
        duplicates: 1,
        pauses: true,
        shifts: 1,
        ..POLICIES
    },
];

/// Scopes that are explored completely.
pub const COMPLETE_SCOPES: [Scope; 3] = [
    Scope {
        name: "take-over",
        about: "three voters, two leaders at once, answers late or lost; leases do not end",
        steps: 0,
        late_answers: true,
        reads_term: true,
        ..Scope::SMALL
    },
    Scope {
        name: "leases",
        about: "two voters, two leaders; leases are renewed, and some hosts fall silent",
        hosts: 2,
        members: 2,
        voters: &[&[0, 1]],
        steps: 1,
        ..Scope::SMALL
    },
    Scope {
        name: "one leader",
        about: "three voters, one leader; leases are renewed, end, and move",
        leaders: 1,
        steps: 2,
        ..Scope::SMALL
    },
];

/// Further scopes that are explored completely, in minutes and gigabytes.
pub const DEEP_SCOPES: [Scope; 3] = [
    Scope {
        name: "take-over, restart",
        about: "as `take-over`, and a restart without memory",
        steps: 0,
        restarts: 1,
        late_answers: true,
        reads_term: true,
        ..Scope::SMALL
    },
    Scope {
        name: "leases, restart",
        about: "as `leases`, and a restart",
        hosts: 2,
        members: 2,
        voters: &[&[0, 1]],
        steps: 1,
        restarts: 1,
        ..Scope::SMALL
    },
    Scope {
        name: "minority",
        about: "three voters of which two are members, two leaders; leases are renewed",
        members: 2,
        steps: 1,
        ..Scope::SMALL
    },
];
