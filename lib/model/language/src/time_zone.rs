//! The names of time zones.
//!
//! The zones are part of the program, and never come from the host, so all hosts of a release agree.

use jiff::tz::{TimeZone, TimeZoneDatabase};

use crate::suggest::closest;

/// Maximum number of characters of an unknown name that are compared and repeated.
const MAX_NAME_CHARS: usize = 64;
/// The length up to which a name in capitals is taken for an abbreviation.
const MAX_ABBREVIATION_BYTES: usize = 4;

/// A name that the IANA database does not have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown time zone {name:?}; {advice}")]
pub struct UnknownTimeZone {
    /// The beginning of the name.
    pub name: String,
    /// The nearest name as a question, or the expected form.
    pub advice: String,
}

/// Returns the zone with a name such as `Europe/Berlin`, in any case.
pub fn named(name: &str) -> Result<TimeZone, UnknownTimeZone> {
    let zone = TimeZoneDatabase::bundled().get(name).ok();
    zone.filter(|zone| !zone.is_unknown()).ok_or_else(|| {
        let name: String = name.chars().take(MAX_NAME_CHARS).collect();
        let advice = match nearest(name.trim()) {
            Some(similar) => format!("did you mean {similar:?}?"),
            None => {
                "write a name of the IANA database, such as \"Europe/Berlin\" or \"UTC\"".to_owned()
            }
        };
        UnknownTimeZone { name, advice }
    })
}

/// Returns the zone with a similar city, or else with a similar name. An abbreviation such as `PST` has none, since
/// its neighbours are other places.
fn nearest(name: &str) -> Option<String> {
    fn city(name: &str) -> &str {
        name.rsplit('/').next().unwrap_or(name)
    }
    if name.len() <= MAX_ABBREVIATION_BYTES && name.bytes().all(|byte| byte.is_ascii_uppercase()) {
        return None;
    }
    let is_place = |name: &str| name.contains('/') && !name.starts_with("Etc/");
    let database = TimeZoneDatabase::bundled();
    let zones = Vec::from_iter(database.available());
    let places = || {
        zones
            .iter()
            .map(|zone| zone.as_str())
            .filter(|name| is_place(name))
    };
    let of_city = closest(city(name), places().map(city)).and_then(|similar| {
        let mut candidates = places().filter(|place| city(place) == similar);
        closest(name, candidates.clone()).or_else(|| candidates.next())
    });
    of_city
        .or_else(|| closest(name, places()))
        .map(str::to_owned)
}
