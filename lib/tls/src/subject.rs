//! The common name and the expiry of a certificate. No verification depends on them.

use rustls::pki_types::CertificateDer;
use weir_model::time::month_of;

/// `id-at-commonName`, RFC 5280, appendix A.1.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const OBJECT_IDENTIFIER: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const UTC_TIME: u8 = 0x17;
/// The number of fields before `validity`: version, serial number, algorithm and issuer.
const FIELDS_BEFORE_VALIDITY: usize = 4;

/// Returns the last common name of a certificate's subject; `None` if there is none, or its
/// encoding is obsolete.
#[must_use]
pub(crate) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = webpki::EndEntityCert::try_from(certificate).ok()?;
    of_subject(parsed.subject())
}

/// Returns the end of a certificate's validity as `YYYYMMDDHHMMSSZ`, which sorts by time.
pub(crate) fn expiry(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, signed, _) = element(certificate)?;
    let (_, mut fields, _) = element(signed)?;
    for _ in 0..FIELDS_BEFORE_VALIDITY {
        (_, _, fields) = element(fields)?;
    }
    let (_, validity, _) = element(fields)?;
    let (_, _not_before, rest) = element(validity)?;
    let (kind, not_after, _) = element(rest)?;
    // Years of two digits are those from 1950 to 2049.
    let century = match (kind, not_after) {
        (UTC_TIME, [b'0'..=b'4', ..]) => "20",
        (UTC_TIME, _) => "19",
        _ => "",
    };
    Some([century, str::from_utf8(not_after).ok()?].concat())
}

/// Returns the same end in seconds since 1970; 0 for an earlier one.
pub(crate) fn end_s(certificate: &CertificateDer<'_>) -> Option<u64> {
    let text = expiry(certificate)?;
    let field = |at: usize, digits: usize| text.get(at..at + digits)?.parse::<u64>().ok();
    let Some(years) = field(0, 4)?.checked_sub(1970) else {
        return Some(0);
    };
    // The middle of a month by mean lengths lies within that month.
    let middle = (years * 12 + field(4, 2)?.checked_sub(1)?) * 30_436_875 / 1_000_000 + 15;
    let day = month_of(middle).0 + field(6, 2)?.checked_sub(1)?;
    Some(((day * 24 + field(8, 2)?) * 60 + field(10, 2)?) * 60 + field(12, 2)?)
}

/// `subject` is the content of an `RDNSequence`: sets of pairs of type and value.
fn of_subject(mut subject: &[u8]) -> Option<String> {
    let mut name = None;
    while !subject.is_empty() {
        let (SET, mut set, rest) = element(subject)? else {
            return None;
        };
        subject = rest;
        while !set.is_empty() {
            let (SEQUENCE, pair, rest) = element(set)? else {
                return None;
            };
            set = rest;
            let (OBJECT_IDENTIFIER, kind, value) = element(pair)? else {
                return None;
            };
            if kind == COMMON_NAME {
                let (UTF8_STRING | PRINTABLE_STRING, text, _) = element(value)? else {
                    return None;
                };
                name = Some(String::from_utf8(text.to_vec()).ok()?);
            }
        }
    }
    name
}

/// Returns tag and content of the first element in `der`, and the data after it (X.690, 8.1).
/// Supports lengths of up to 65,535 bytes.
fn element(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&[tag, first], rest) = der.split_first_chunk()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81 => {
            let (&[length], rest) = rest.split_first_chunk()?;
            (usize::from(length), rest)
        }
        0x82 => {
            let (length, rest) = rest.split_first_chunk()?;
            (usize::from(u16::from_be_bytes(*length)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((tag, content, rest))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::pki_types::pem::PemObject as _;
    use weir_model::NodeId;

    use super::*;
    use crate::issue::{Authority, Subject};

    fn encoded(tag: u8, content: &[u8]) -> Vec<u8> {
        let length = u8::try_from(content.len()).expect("a short one");
        [&[tag, length], content].concat()
    }

    fn pair(kind: &[u8], tag: u8, text: &str) -> Vec<u8> {
        let pair = [
            encoded(OBJECT_IDENTIFIER, kind),
            encoded(tag, text.as_bytes()),
        ];
        encoded(SET, &encoded(SEQUENCE, &pair.concat()))
    }

    #[test]
    fn the_expiry_is_read_in_both_forms_and_damage_causes_no_panic() {
        let key = rcgen::KeyPair::generate().unwrap();
        for year in [1950, 1999, 2000, 2049, 2050, 9999] {
            let mut params = rcgen::CertificateParams::default();
            params.not_after = rcgen::date_time_ymd(year, 3, 7);
            let whole = params.self_signed(&key).unwrap().der().clone();
            assert_eq!(expiry(&whole), Some(format!("{year}0307000000Z")));
            assert_eq!(
                end_s(&whole),
                Some(params.not_after.unix_timestamp().max(0) as u64)
            );
            for index in 0..whole.len() {
                assert_eq!(expiry(&whole[..index].into()), None);
                let mut damaged = whole.to_vec();
                damaged[index] ^= 0x82;
                end_s(&damaged.into());
            }
        }
    }

    #[test]
    fn the_common_name_is_read_from_the_subject() {
        let authority = Authority::create(Duration::from_secs(60)).expect("an authority");
        for name in ["ada", "Ada of the night shift", "Åsa"] {
            let subject = Subject::Node(NodeId::from_u128(1));
            let issued = authority.issue(subject, name, Duration::from_secs(60));
            let issued = issued.expect("a certificate");
            let certificate = CertificateDer::from_pem_slice(issued.certificate.as_bytes());
            let certificate = certificate.expect("PEM");
            assert_eq!(common_name(&certificate).as_deref(), Some(name));
        }
    }

    #[test]
    fn the_last_common_name_counts() {
        let organisation = pair(&[0x55, 0x04, 0x0a], UTF8_STRING, "Example");
        let names = ["one", "two"].map(|name| pair(COMMON_NAME, PRINTABLE_STRING, name));
        let subject = [organisation.clone(), names.concat(), organisation.clone()].concat();
        assert_eq!(of_subject(&subject).as_deref(), Some("two"));
        assert_eq!(of_subject(&organisation), None);
        assert_eq!(of_subject(&[]), None);
    }

    #[test]
    fn malformed_subjects_are_read_within_bounds() {
        let whole = pair(COMMON_NAME, UTF8_STRING, "ada");
        for length in 1..whole.len() {
            assert_eq!(of_subject(&whole[..length]), None, "{length}");
        }
        for at in 0..whole.len() {
            for byte in 0..=u8::MAX {
                let mut other = whole.clone();
                other[at] = byte;
                let _ = of_subject(&other);
            }
        }
        let no_text = pair(COMMON_NAME, 0x1e, "ada");
        assert_eq!(of_subject(&no_text), None, "UCS-2");
    }
}
