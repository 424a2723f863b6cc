//! The order in which requests are refused.

use weir_model::requests::Priority;

use super::request::Request;

/// The rank of a request in an overload: the lowest is refused first.
///
/// From the most significant byte down, it has the priority, the lightness of the customer's recent
/// use, and a cohort of customers. The use makes shares max-min fair. The cohort lets some customers
/// finish their sessions, where refusals at random would break the sessions of all.
///
/// Gates of different releases exchange these numbers, so the layout must stay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(pub u32);

/// Differences in use below this number of requests are chance.
const NOISE_REQUESTS: f32 = 8.0;
const CLASSES_PER_DOUBLING: u8 = 4;

impl Level {
    /// The level that every request is above.
    pub const OPEN: Self = Self(0);

    /// Returns the level of a request whose customer has recently made `usage` requests.
    pub(super) fn of(request: &Request, usage: f32) -> Self {
        // The exponent and the first bits of the fraction are a logarithm.
        let shift = f32::MANTISSA_DIGITS - 1 - CLASSES_PER_DOUBLING.ilog2();
        let class = |requests: f32| requests.to_bits() >> shift;
        let weight = class(NOISE_REQUESTS + usage).saturating_sub(class(NOISE_REQUESTS));
        let lightness = u8::MAX - u8::try_from(weight).unwrap_or(u8::MAX);
        let priority = match request.priority {
            Priority::Low => 1,
            Priority::Normal => 2,
            Priority::Critical => 3,
        };
        let [cohort, ..] = request.customer.to_be_bytes();
        Self(u32::from_be_bytes([0, priority, lightness, cohort]))
    }

    /// Returns the level for other gates. It admits all cohorts and twice the use, because the levels of
    /// gates with equal traffic differ by chance, and the strictest would starve the service.
    pub(super) const fn for_fleet(self) -> Self {
        let [_, priority, lightness, _] = self.0.to_be_bytes();
        let lightness = lightness.saturating_sub(CLASSES_PER_DOUBLING);
        Self(u32::from_be_bytes([0, priority, lightness, 0]))
    }

    /// Returns the priority that this level belongs to, or nothing for [`Level::OPEN`].
    #[must_use]
    pub const fn priority(self) -> Option<Priority> {
        match self.0 >> u16::BITS {
            0 => None,
            1 => Some(Priority::Low),
            2 => Some(Priority::Normal),
            _ => Some(Priority::Critical),
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    #[test]
    fn levels_are_stable_and_ordered_by_priority_then_use_then_cohort() {
        let levels = [
            (Priority::Low, 0.0, 0xff, 0x01_ff_ff),
            (Priority::Normal, f32::MAX, 0xff, 0x02_00_ff),
            (Priority::Normal, 8.0, 0xff, 0x02_fb_ff),
            (Priority::Normal, 0.0, 0x00, 0x02_ff_00),
            (Priority::Normal, 1.0, 0x01, 0x02_ff_01),
            (Priority::Critical, 1_016.0, 0x00, 0x03_e3_00),
        ];
        assert!(levels.is_sorted_by_key(|row| row.3));
        for (priority, usage, cohort, expected) in levels {
            let request = Request {
                priority,
                customer: cohort << 56,
                time_left: Duration::ZERO,
            };
            assert_eq!(Level::of(&request, usage), Level(expected));
            assert_eq!(Level(expected).priority(), Some(priority));
        }
    }
}
