//! Computation of a limit's amounts from its settings. Pure arithmetic, without text.

use std::time::Duration;

use weir_model::{
    amount::{Amount, Scale, Units, UnitsPerSecond},
    identity::Revision,
    policy::{Cost, OnExpiry, PartsPerMillion, Promise},
};

use crate::{
    keyed,
    quantity::{Fraction, Rate},
    revision,
    terms::Terms,
    terms_error::{TermsError, TermsWarning, percent_of_all},
};

/// The default burst: one second of the rate, divided by this number.
const DEFAULT_BURST_PARTS_OF_SECOND: u128 = 10;
/// The default of all floors together, as a part of the rate.
const DEFAULT_FLOORS: Fraction = Fraction {
    numerator: 1,
    denominator: 100,
};
/// The lowest rate in units. Below it, rounding a floor down to whole units would lose more than 1
/// %.
const MIN_UNITS_PER_SECOND: u64 = 1 << 20;
/// The part of the rate above which reserved floors cause a warning: less is shared than reserved.
const MAX_RESERVED_WITHOUT_WARNING: Fraction = Fraction {
    numerator: 1,
    denominator: 2,
};

/// The amounts in the form that the data plane uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Amounts {
    pub(super) scale: Scale,
    pub(super) revision: Revision,
    pub(super) budget: Amount,
    pub(super) floor: Amount,
    pub(super) smallest_burst: Units,
    pub(super) excess: Option<PartsPerMillion>,
    pub(super) on_expiry: OnExpiry,
}

/// Computes the amounts for `terms`, and the warnings about them.
///
/// # Errors
///
/// Returns all errors at once.
pub(super) fn compile(terms: &Terms) -> Result<(Amounts, Vec<TermsWarning>), Vec<TermsError>> {
    let cost = terms.rate.cost;
    let least = terms.least();
    let mut errors = Vec::new();

    if terms.rate.tokens == 0 {
        errors.push(TermsError::RateZero);
    }
    let burst_tokens = terms
        .burst_tokens
        .unwrap_or_else(|| default_burst_tokens(terms.rate, least));
    if burst_tokens < least {
        errors.push(TermsError::BurstTooSmall {
            found: burst_tokens,
            least,
            cost,
        });
    }
    let burst_tokens = burst_tokens.saturating_add(terms.elastic_tokens());
    let mut is_explained = terms.rate.tokens == 0;
    if terms.per.is_some() {
        let keyed = keyed::errors(terms, burst_tokens, least);
        is_explained |= !keyed.is_empty();
        errors.extend(keyed);
    }
    let (scale, budget) = match scaled(terms.rate, burst_tokens) {
        Ok(scaled) => scaled,
        Err(error) => {
            // A rate of zero would also cause every other error about rates, and the bounds for
            // keys are tighter.
            if !is_explained {
                errors.push(error);
            }
            (Scale::default(), Amount::ZERO)
        }
    };
    errors.extend(promise_error(terms));
    errors.extend(expiry_error(terms));
    errors.extend(floor_error(terms, burst_tokens));
    if !errors.is_empty() {
        return Err(errors);
    }

    let smallest_burst = scale.units(least).unwrap_or(Units::MAX);
    let bursts = u128::from(smallest_burst.0) * u128::from(terms.max_members);
    let has_floors = bursts <= u128::from(budget.burst.0) && !terms.is_closed();
    let floor = match (terms.per, terms.promise) {
        (Some(_), _) => keyed::amount(terms, budget),
        (None, Promise::Local) => budget,
        (None, _) if terms.outlives_daemon() => budget,
        (None, _) if has_floors => floor(terms, budget, smallest_burst),
        (None, _) => Amount::ZERO,
    };
    let amounts = Amounts {
        scale,
        revision: revision::of(terms, scale),
        budget,
        floor,
        smallest_burst,
        excess: terms.elastic_excess(),
        on_expiry: terms.on_expiry.unwrap_or_default(),
    };
    Ok((amounts, warnings(terms, &amounts, burst_tokens)))
}

/// Returns the amounts of a limit with `block = true`, whose bucket is always empty.
pub(super) fn block(terms: &Terms) -> Amounts {
    // A replay computes with parts of a token.
    let scale = Scale { fraction_bits: 20 };
    Amounts {
        scale,
        revision: revision::of(terms, scale),
        budget: Amount::ZERO,
        floor: Amount::ZERO,
        smallest_burst: scale.units(terms.least()).unwrap_or(Units::MAX),
        excess: None,
        on_expiry: OnExpiry::default(),
    }
}

/// Returns a tenth of a second of the rate, and at least one largest packet: the burst of a stored
/// document without `burst`.
pub(super) fn default_burst_tokens(rate: Rate, least: u64) -> u64 {
    let per_second = u128::from(rate.tokens) * Duration::from_secs(1).as_nanos();
    let tokens = per_second / (rate.period.as_nanos().max(1) * DEFAULT_BURST_PARTS_OF_SECOND);
    u64::try_from(tokens).unwrap_or(u64::MAX).max(least)
}

fn scaled(rate: Rate, burst_tokens: u64) -> Result<(Scale, Amount), TermsError> {
    let cost = rate.cost;
    let whole = Scale::default();
    whole
        .rate(rate.tokens, rate.period)
        .ok_or(TermsError::RateTooLarge { cost })?;
    whole
        .units(burst_tokens)
        .ok_or(TermsError::BurstTooLarge { cost })?;
    // Both fit as whole tokens, so there is a finest scale.
    let scale = Scale::finest(rate.tokens, rate.period, burst_tokens).unwrap_or(whole);
    let budget = Amount {
        rate: scale.rate(rate.tokens, rate.period).unwrap_or_default(),
        burst: scale.units(burst_tokens).unwrap_or_default(),
    };
    if budget.rate.0 < MIN_UNITS_PER_SECOND {
        return Err(TermsError::BurstOutOfProportion);
    }
    Ok((scale, budget))
}

/// Returns each member's part of the rate.
fn share(terms: &Terms) -> Fraction {
    terms.floor.unwrap_or(Fraction {
        numerator: DEFAULT_FLOORS.numerator,
        denominator: DEFAULT_FLOORS.denominator * u64::from(terms.max_members),
    })
}

fn promise_error(terms: &Terms) -> Option<TermsError> {
    let is_keyed = terms.per.is_some();
    match (terms.promise, terms.excess) {
        (Promise::Elastic, Some(excess)) if excess.of(1_000_000) == 0 => {
            Some(TermsError::ExcessZero)
        }
        (Promise::Strict | Promise::Local, Some(_)) => {
            Some(TermsError::ExcessWithoutElastic { is_keyed })
        }
        _ => None,
    }
}

/// Rejects `on_expiry` for limits without a lease. `floor` is accepted for a local limit, since it
/// has no effect there. A keyed limit accepts `keep`.
fn expiry_error(terms: &Terms) -> Option<TermsError> {
    let on_expiry = terms.on_expiry?;
    if terms.per.is_some() && on_expiry != OnExpiry::Keep {
        Some(TermsError::ExpiryOfKeyed)
    } else if terms.promise == Promise::Local && on_expiry != OnExpiry::Floor {
        Some(TermsError::ExpiryOfLocal)
    } else {
        None
    }
}

fn floor_error(terms: &Terms, burst_tokens: u64) -> Option<TermsError> {
    let asked = terms.floor?;
    if terms.per.is_some() {
        return Some(TermsError::FloorOfKeyed);
    }
    if terms.promise == Promise::Local {
        return Some(TermsError::FloorOfLocal);
    }
    if terms.is_closed() {
        return Some(TermsError::FloorOfClosed);
    }
    let members = terms.max_members;
    let reserved = u128::from(asked.numerator) * u128::from(members);
    if reserved > u128::from(asked.denominator) {
        return Some(TermsError::FloorsOverRate {
            members,
            percent: percent_of_all(asked, members),
        });
    }
    let least = terms.least();
    let divisible = u128::from(least) * u128::from(members) <= u128::from(burst_tokens);
    (asked.numerator > 0 && burst_tokens >= least && !divisible).then_some(
        TermsError::FloorWithoutBurst {
            members,
            least,
            cost: terms.rate.cost,
        },
    )
}

/// Returns the amount that each member may always spend of a limit with floors: its part of the rate,
/// and a burst for at least one packet. The sum over all members fits, because both conditions hold
/// for the whole limit.
fn floor(terms: &Terms, budget: Amount, smallest_burst: Units) -> Amount {
    let share = share(terms);
    Amount {
        rate: UnitsPerSecond(share.of(budget.rate.0)),
        burst: Units(share.of(budget.burst.0).max(smallest_burst.0)),
    }
}

fn warnings(terms: &Terms, amounts: &Amounts, burst_tokens: u64) -> Vec<TermsWarning> {
    let mut warnings = Vec::new();
    if terms.per.is_some() {
        let excess = amounts.excess.map_or(0.0, percent);
        warnings.extend(keyed::warning(terms, amounts.scale, amounts.floor, excess));
    }
    if terms.is_leased() && !terms.outlives_daemon() {
        warnings.extend(lease_warning(terms, amounts, burst_tokens));
        warnings.extend(excess_warning(terms));
    }
    if terms.on_expiry == Some(OnExpiry::Open) {
        warnings.push(TermsWarning::Open);
    }
    warnings.extend(jumbo_warning(terms, amounts));
    warnings
}

fn lease_warning(terms: &Terms, amounts: &Amounts, burst_tokens: u64) -> Option<TermsWarning> {
    let members = terms.max_members;
    if amounts.floor == Amount::ZERO {
        return (amounts.on_expiry == OnExpiry::Floor).then_some(TermsWarning::NoFloors {
            burst_tokens,
            members,
            least: terms.least(),
            cost: terms.rate.cost,
        });
    }
    let share = share(terms);
    let all = u128::from(share.numerator) * u128::from(members);
    let is_much = all * u128::from(MAX_RESERVED_WITHOUT_WARNING.denominator)
        > u128::from(share.denominator) * u128::from(MAX_RESERVED_WITHOUT_WARNING.numerator);
    is_much.then(|| TermsWarning::Stranded {
        members,
        percent: percent_of_all(share, members),
    })
}

/// Returns a note about the effect of "elastic".
fn excess_warning(terms: &Terms) -> Option<TermsWarning> {
    let excess = terms.elastic_excess()?;
    let tokens = terms.elastic_tokens();
    let cost = terms.rate.cost;
    Some(if tokens < terms.least() {
        TermsWarning::LendsNothing { cost }
    } else {
        TermsWarning::Lends {
            tokens,
            percent: percent(excess),
            repaid_within_s: repaid_within_s(excess),
            cost,
        }
    })
}

fn percent(part: PartsPerMillion) -> f64 {
    f64::from(part.0) / 1e4
}

/// Returns the time after which the excess is paid back. Each second the leader holds back twice
/// the excess, up to half of the rate, and it may need three ticks to detect the debt.
fn repaid_within_s(excess: PartsPerMillion) -> u32 {
    let repaying = (2 * excess.0).max(500_000);
    (repaying + 300_000).div_ceil(1_000_000)
}

/// Warns if the full burst is too small for jumbo frames. A host on its floor may have an even
/// smaller burst.
fn jumbo_warning(terms: &Terms, amounts: &Amounts) -> Option<TermsWarning> {
    let cost = terms.rate.cost;
    let enough = cost.of_frame(Cost::JUMBO_FRAME_BYTES, terms.overhead_bytes);
    let most = match terms.per {
        Some(_) => amounts.floor.burst,
        None => amounts.budget.burst,
    };
    if most >= amounts.scale.units(enough).unwrap_or(Units::MAX) {
        return None;
    }
    let bits = most.0 >> amounts.scale.fraction_bits;
    let bursts = match terms.per {
        Some(_) => amounts.budget.burst.0 / most.0.max(1),
        None => 1,
    };
    Some(TermsWarning::NoJumboFrames {
        bytes: bits / 8 - u64::from(terms.overhead_bytes),
        enough: enough * bursts,
    })
}

#[cfg(test)]
mod tests {
    use proptest::{option, prelude::*};
    use weir_model::policy::Key;

    use super::*;
    use crate::Scope;

    /// Returns the terms of a strict limit of one packet a second.
    const fn plain() -> Terms {
        Terms {
            rate: Rate {
                cost: Cost::Packets,
                tokens: 1,
                period: Duration::from_secs(1),
            },
            burst_tokens: None,
            floor: None,
            promise: Promise::Strict,
            excess: None,
            per: None,
            on_expiry: None,
            overhead_bytes: 0,
            quic: false,
            max_members: 64,
            scope: Scope::Fleet,
        }
    }

    fn terms() -> impl Strategy<Value = Terms> {
        (
            prop_oneof![
                Just(Cost::Packets),
                Just(Cost::Bits),
                Just(Cost::Connections)
            ],
            0_u64..1 << 42,
            prop_oneof![Just(1_u64), Just(60), Just(3_600)],
            option::of(0_u64..1 << 50),
            option::of((0_u64..=1_000, 1_000_u64..100_000)),
            option::of(Just(Key::default())),
            prop_oneof![
                Just(Promise::Strict),
                Just(Promise::Local),
                Just(Promise::Elastic)
            ],
            option::of(prop_oneof![
                Just(OnExpiry::Floor),
                Just(OnExpiry::Closed),
                Just(OnExpiry::Keep),
                Just(OnExpiry::Open)
            ]),
            0_u32..=256,
            1_u32..=4_096,
        )
            .prop_map(
                |(
                    cost,
                    tokens,
                    seconds,
                    burst_tokens,
                    floor,
                    per,
                    promise,
                    on_expiry,
                    overhead,
                    max_members,
                )| Terms {
                    rate: Rate {
                        cost,
                        tokens,
                        period: Duration::from_secs(seconds),
                    },
                    burst_tokens,
                    floor: floor.map(|(numerator, denominator)| Fraction {
                        numerator,
                        denominator,
                    }),
                    promise,
                    excess: None,
                    per,
                    on_expiry,
                    overhead_bytes: if cost == Cost::Bits { overhead } else { 0 },
                    quic: false,
                    max_members,
                    scope: Scope::Fleet,
                },
            )
    }

    proptest! {
        /// For all valid terms, the amounts can be enforced and the sums stay within the budget.
        /// Guarantee 1.
        #[test]
        fn amounts_keep_the_sums_within_the_budget(terms in terms()) {
            let Ok((amounts, _)) = compile(&terms) else { return Ok(()) };
            let Amounts { scale, budget, floor, smallest_burst, .. } = amounts;
            prop_assert!(budget.rate.0 >= MIN_UNITS_PER_SECOND);
            prop_assert!(budget.rate <= UnitsPerSecond::MAX && budget.burst <= Units::MAX);
            prop_assert!(budget.burst >= smallest_burst);
            prop_assert!(floor == Amount::ZERO || floor.burst >= smallest_burst);
            let members = u128::from(terms.max_members);
            let splits = u128::from(smallest_burst.0) * members <= u128::from(budget.burst.0);
            if terms.per.is_some() {
                prop_assert!(floor != Amount::ZERO);
            } else if terms.promise != Promise::Local {
                prop_assert_eq!(
                    floor == Amount::ZERO,
                    !splits || amounts.on_expiry == OnExpiry::Closed
                );
            }
            if terms.promise == Promise::Strict || terms.is_leased() {
                prop_assert!(u128::from(floor.rate.0) * members <= u128::from(budget.rate.0));
                prop_assert!(u128::from(floor.burst.0) * members <= u128::from(budget.burst.0));
            }
            // Rounded down, and by less than a thousandth.
            let asked = terms.rate.tokens as f64 / terms.rate.period.as_secs_f64();
            let given = scale.tokens_per_second(budget.rate);
            prop_assert!(given <= asked * (1.0 + 1e-12), "{given} of {asked}");
            prop_assert!(given >= asked * 0.999, "{given} of {asked}");
        }

        /// Terms within all bounds cause no error.
        #[test]
        fn valid_terms_are_accepted(
            tokens in 1_u64..1_000_000_000,
            burst_seconds in 1_u64..100,
            members in 1_u32..=4_096,
        ) {
            let terms = Terms {
                rate: Rate { cost: Cost::Packets, tokens, period: Duration::from_secs(1) },
                burst_tokens: Some(tokens * burst_seconds),
                max_members: members,
                scope: Scope::Fleet,
                ..plain()
            };
            prop_assert!(compile(&terms).is_ok());
        }
    }

    #[test]
    fn the_demo_limit_has_the_documented_amounts() {
        let (amounts, warnings) = compile(&Terms {
            rate: Rate {
                cost: Cost::Packets,
                tokens: 30_000,
                period: Duration::from_secs(1),
            },
            ..plain()
        })
        .unwrap();
        let Amounts {
            scale,
            budget,
            floor,
            smallest_burst,
            ..
        } = amounts;
        assert_eq!(scale.fraction_bits, 25);
        assert_eq!(budget.rate.0, 30_000 << 25);
        assert_eq!(budget.burst.0, 3_000 << 25);
        assert_eq!(floor.rate.0, (30_000 << 25) / 6_400);
        assert_eq!(floor.burst, smallest_burst);
        assert_eq!(smallest_burst.0, 1 << 25);
        assert_eq!(warnings, []);
    }

    #[test]
    fn a_burst_too_small_for_max_members_has_no_floors() {
        let (amounts, warnings) = compile(&Terms {
            rate: Rate {
                cost: Cost::Bits,
                tokens: 1_000_000,
                period: Duration::from_secs(1),
            },
            ..plain()
        })
        .unwrap();
        assert_eq!(amounts.floor, Amount::ZERO);
        assert!(
            matches!(
                warnings[..],
                [TermsWarning::NoFloors {
                    burst_tokens: 100_000,
                    members: 64,
                    ..
                }]
            ),
            "{warnings:?}"
        );
    }
}
