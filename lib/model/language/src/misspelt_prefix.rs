//! The prefixes that people mean when they write them in another notation.

use std::net::{IpAddr, Ipv4Addr};

use weir_model::prefix::Prefix;

use crate::range::{AddressRange, padded_address};

/// Maximum number of prefixes that the advice for a range lists.
const MAX_SUGGESTED_PREFIXES: usize = 8;

/// Returns advice for a range, a wildcard, a shortened address, zeros in front of a number, or a zone.
pub(super) fn correction(text: &str) -> Option<String> {
    range(text)
        .or_else(|| without_zone(text))
        .or_else(|| without_zeros(text))
        .or_else(|| completed(text))
}

/// Corrects `192.0.2.0-192.0.2.127` and `192.0.2.0-127`.
pub(super) fn range(text: &str) -> Option<String> {
    let mut dashes = ["-", "–", "..", " to "].into_iter();
    let (first, last) = dashes.find_map(|dash| text.split_once(dash))?;
    let first = padded_address(first.trim())?;
    let last = match (first, last.trim().parse()) {
        (IpAddr::V4(first), Ok(octet)) => {
            let [a, b, c, _] = first.octets();
            IpAddr::from([a, b, c, octet])
        }
        _ => padded_address(last.trim())?,
    };
    let range = AddressRange::new(first.min(last), first.max(last))?;
    let prefixes: Vec<String> = range.prefixes().map(|one| one.to_string()).collect();
    if prefixes.len() <= MAX_SUGGESTED_PREFIXES {
        return Some(format!(
            "write this range as \"{}\"",
            prefixes.join("\", \"")
        ));
    }
    let mut around = (0..=128)
        .rev()
        .flat_map(|length| Prefix::containing(first, length));
    let around = around.find(|one| Prefix::containing(last, one.length()) == Some(*one))?;
    Some(format!(
        "this range consists of {} prefixes: write the wider \"{around}\", or put the range into a list file",
        prefixes.len()
    ))
}

/// Corrects `fe80::1%eth0`, `fe80::%eth0/64` and `fe80::/64%eth0`.
fn without_zone(text: &str) -> Option<String> {
    let (address, zone) = text.split_once('%')?;
    let length = zone.find('/').map_or("", |slash| &zone[slash..]);
    let plain = format!("{}{length}", address.trim_start_matches('['));
    plain.parse::<Prefix>().ok()?;
    Some(format!("write \"{plain}\", without the zone"))
}

/// Corrects `192.000.002.010`.
fn without_zeros(text: &str) -> Option<String> {
    let (written, length) = text.split_at(text.find('/').unwrap_or(text.len()));
    let plain = format!("{}{length}", padded_address(written)?);
    plain.parse::<Prefix>().ok()?;
    Some(format!(
        "write \"{plain}\": some programs read a number with a zero in front as octal"
    ))
}

/// Corrects `192.0.2.*`, `10.x.x.x`, `192.168.` and `172.16/12`.
fn completed(text: &str) -> Option<String> {
    let (written, length) = match text.split_once('/') {
        Some((written, length)) => (written, Some(length.parse().ok()?)),
        None => (text, None),
    };
    let parts: Vec<&str> = written.splitn(5, '.').collect();
    let known: Vec<u8> = parts.iter().map_while(|part| part.parse().ok()).collect();
    let is_wildcard = |part: &&str| matches!(*part, "*" | "x" | "X" | "xxx" | "");
    let is_shortened = (1..4).contains(&known.len())
        && parts.len() <= 4
        && (parts.len() > 1 || length.is_some())
        && parts[known.len()..].iter().all(is_wildcard);
    if !is_shortened {
        return None;
    }
    let mut octets = [0; 4];
    octets[..known.len()].copy_from_slice(&known);
    let length = length.unwrap_or(8 * known.len() as u8);
    let prefix = Prefix::containing(Ipv4Addr::from(octets).into(), length)?;
    Some(format!("write \"{prefix}\""))
}
