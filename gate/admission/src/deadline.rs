//! The time for which a client waits.

use std::time::Duration;

use http::HeaderMap;

const GRPC_TIMEOUT: &str = "grpc-timeout";
const ENVOY_TIMEOUT: &str = "x-envoy-expected-rq-timeout-ms";
/// Maximum number of digits in `grpc-timeout`, by its specification.
const MAX_GRPC_DIGITS: usize = 8;

/// Returns the shorter of `grpc-timeout` and `x-envoy-expected-rq-timeout-ms`. Malformed values are
/// ignored.
#[must_use]
pub fn client_timeout(headers: &HeaderMap) -> Option<Duration> {
    has_deadline(headers).then_some(())?;
    let text = |name| headers.get(name)?.to_str().ok();
    let grpc = text(GRPC_TIMEOUT).and_then(grpc_timeout);
    // For Envoy zero means no timeout.
    let envoy = text(ENVOY_TIMEOUT).and_then(number).filter(|&ms| ms > 0);
    grpc.into_iter()
        .chain(envoy.map(Duration::from_millis))
        .min()
}

/// Returns true if a request has one of those headers.
#[inline]
pub fn has_deadline(headers: &HeaderMap) -> bool {
    // Few requests have either, and comparing lengths is faster than hashing these names.
    headers
        .keys()
        .any(|name| [GRPC_TIMEOUT, ENVOY_TIMEOUT].contains(&name.as_str()))
}

/// Returns true if one of them is malformed or repeated, so that a service may find a deadline which the gate does not.
pub fn has_unknown_deadline(headers: &HeaderMap) -> bool {
    let is_unknown = |name, is_valid: fn(&str) -> bool| {
        let mut lines = headers.get_all(name).into_iter();
        lines
            .next()
            .is_some_and(|line| !line.to_str().is_ok_and(is_valid))
            || lines.next().is_some()
    };
    is_unknown(GRPC_TIMEOUT, |text| grpc_timeout(text).is_some())
        || is_unknown(ENVOY_TIMEOUT, |text| number(text).is_some())
}

fn grpc_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let amount = number(digits).filter(|_| digits.len() <= MAX_GRPC_DIGITS)?;
    Some(match unit {
        "H" => Duration::from_hours(amount),
        "M" => Duration::from_mins(amount),
        "S" => Duration::from_secs(amount),
        "m" => Duration::from_millis(amount),
        "u" => Duration::from_micros(amount),
        "n" => Duration::from_nanos(amount),
        _ => return None,
    })
}

fn number(digits: &str) -> Option<u64> {
    digits.parse().ok().filter(|_| !digits.starts_with('+'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_valid_timeout_counts() {
        for (grpc, envoy, expected_ms) in [
            ("2S", "", Some(2_000)),
            ("1M", "150", Some(150)),
            ("5000u", "150", Some(5)),
            ("99999999H", "0", Some(99_999_999 * 3_600_000)),
            ("999999999H", "-1", None),
            ("+1S", "1.5", None),
            ("1s", "soon", None),
            ("S", "99999999999999999999999", None),
            ("", "", None),
        ] {
            let headers = [(GRPC_TIMEOUT, grpc), (ENVOY_TIMEOUT, envoy)];
            let headers =
                headers.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
            let timeout = client_timeout(&headers.into_iter().collect());
            assert_eq!(timeout, expected_ms.map(Duration::from_millis), "{grpc}");
        }
    }
}
