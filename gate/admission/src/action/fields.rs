//! The names and values that follow an action or a ticket.

use super::error::{CallError, Quoted};

/// The name and the value of a field.
pub type Field<'a> = [&'a [u8]; 2];

pub(super) const HOLD: &str = "hold";
pub(super) const IDEMPOTENCY_KEY: &str = "idempotency_key";
/// The only field whose value is true or false.
pub const WITH_LIMITS: &str = "with_limits";

/// Returns false if a call with these fields can have neither a ticket nor a stored reply.
#[inline]
pub fn may_leave_state(fields: &[Field<'_>]) -> bool {
    fields.iter().any(|[name, _]| {
        name.eq_ignore_ascii_case(HOLD.as_bytes())
            || name.eq_ignore_ascii_case(IDEMPOTENCY_KEY.as_bytes())
    })
}

/// Parses a switch as the clients of several languages write it.
pub(super) fn switch(text: &[u8]) -> Option<bool> {
    match text {
        b"1" | b"true" | b"True" => Some(true),
        b"0" | b"false" | b"False" | b"" => Some(false),
        _ => None,
    }
}

/// The value of a field, which may be absent.
#[derive(Clone, Copy)]
pub(super) struct Value<'a> {
    field: &'static str,
    pub(super) text: Option<&'a [u8]>,
}

/// Returns the values of the fields with these `names`, which may have any case, as the options of Redis may. All
/// other fields must be `attributes`, and none may appear twice.
pub(super) fn values<'a, const N: usize>(
    fields: &[Field<'a>],
    names: [&'static str; N],
    attributes: &[String],
) -> Result<[Value<'a>; N], CallError> {
    let mut values = names.map(|field| Value { field, text: None });
    for (position, &[name, text]) in fields.iter().enumerate() {
        let is_named = |value: &&mut Value<'_>| name.eq_ignore_ascii_case(value.field.as_bytes());
        let is_repeated = if attributes.iter().any(|known| known.as_bytes() == name) {
            fields[..position]
                .iter()
                .any(|&[earlier, _]| earlier == name)
        } else if let Some(value) = values.iter_mut().find(is_named) {
            value.text.replace(text).is_some()
        } else {
            let known: Vec<_> = attributes.iter().map(String::as_str).chain(names).collect();
            return Err(CallError::UnknownField {
                name: Quoted::new(name),
                expected: match known[..] {
                    [] => "none".to_owned(),
                    [only] => only.to_owned(),
                    _ => format!("one of {}", known.join(", ")),
                },
            });
        };
        if is_repeated {
            return Err(CallError::Repeated(Quoted::new(name)));
        }
    }
    Ok(values)
}

impl<'a> Value<'a> {
    pub(super) fn unless_empty(mut self) -> Self {
        self.text.take_if(|text| text.is_empty());
        self
    }

    /// Parses the value. It is inlined, since most fields are absent.
    #[inline(always)]
    pub(super) fn parse<T>(
        self,
        expected: &'static str,
        parse: impl FnOnce(&'a str) -> Option<T>,
    ) -> Result<Option<T>, CallError> {
        let Some(text) = self.text else {
            return Ok(None);
        };
        match str::from_utf8(text).ok().and_then(parse) {
            None => Err(self.error(expected)),
            parsed => Ok(parsed),
        }
    }

    #[cold]
    fn error(self, expected: &'static str) -> CallError {
        CallError::Value {
            field: self.field,
            value: Quoted::new(self.text.unwrap_or_default()),
            expected,
        }
    }

    /// Parses an amount. A huge one saturates, so that it is refused instead of causing an error.
    #[inline(always)]
    pub(super) fn amount(self) -> Result<Option<u64>, CallError> {
        self.parse("a whole number from 0 on", |text| {
            // Python writes a float such as the result of `6 / 2` in this way.
            let digits = text.strip_suffix(".0").unwrap_or(text);
            let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
            is_number.then(|| digits.parse().unwrap_or(u64::MAX))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_accepted_exactly_if_all_are_known_and_distinct_and_errors_are_one_line() {
        for seed in 0..2_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let number = random.u128(..) >> random.u32(..128);
            let written = number.to_string();
            let names: Vec<_> = (0..random.usize(..4))
                .filter_map(|_| random.choice(["cost", "COST", "phone", "x\r\n"]))
                .collect();
            let fields: Vec<_> = names
                .iter()
                .map(|name| [name.as_bytes(), written.as_bytes()])
                .collect();
            let count = |name| {
                names
                    .iter()
                    .filter(|sent| sent.eq_ignore_ascii_case(name))
                    .count()
            };
            let is_valid = count("cost") < 2 && count("phone") < 2 && count("x\r\n") == 0;
            match values(&fields, ["cost"], &["phone".to_owned()]) {
                Ok([cost]) => {
                    let expected =
                        (count("cost") == 1).then(|| number.try_into().unwrap_or(u64::MAX));
                    assert!(
                        is_valid && cost.amount().unwrap() == expected,
                        "seed {seed}"
                    );
                }
                Err(error) => assert!(
                    !is_valid && !error.to_string().contains(['\r', '\n']),
                    "seed {seed}"
                ),
            }
        }
    }
}
