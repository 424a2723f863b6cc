//! The values by which usage is summed, and their form as one key.

/// The end of each value in a key. No text contains this byte.
const SEPARATOR: u8 = 0xff;

/// A customer with a plan on a route or an action.
#[derive(Clone, Copy)]
pub struct Account<'a> {
    /// The `[[auth]]` entry, unless `customer` is the whole name.
    pub auth: Option<&'a str>,
    /// The customer's name.
    pub customer: &'a str,
    /// The plan that has applied.
    pub plan: Option<&'a str>,
    /// The name of the route or the action.
    pub route: &'a str,
}

impl<'a> Account<'a> {
    pub(super) fn encode(self, key: &mut Vec<u8>) {
        if let Some(auth) = self.auth {
            key.extend_from_slice(auth.as_bytes());
            key.push(b'/');
        }
        for value in [self.customer, self.plan.unwrap_or_default(), self.route] {
            key.extend_from_slice(value.as_bytes());
            key.push(SEPARATOR);
        }
    }

    /// Reverses [`Self::encode`], with the whole name in `customer`.
    pub(super) fn decode(key: &'a [u8]) -> Self {
        let mut values = key
            .split(|&byte| byte == SEPARATOR)
            .flat_map(str::from_utf8);
        let [customer, plan, route] = std::array::from_fn(|_| values.next().unwrap_or_default());
        Self {
            auth: None,
            customer,
            plan: Some(plan).filter(|plan| !plan.is_empty()),
            route,
        }
    }
}
