//! The values of `proto`, `icmp_types` and `length`.

use weir_model::policy::{IcmpType, LengthRange, Protocol};

use crate::{document::Value, problem::Diagnostic};

/// The length of an IPv4 header without options, which is the shortest packet.
const MIN_PACKET_BYTES: u16 = 20;
/// The extension headers of IPv6 that the packet path skips.
const EXTENSION_HEADERS: [u8; 5] = [43, 44, 51, 60, 135];

/// Reads `proto`: a name or a number.
pub(super) fn protocol(value: &Value<'_>) -> Option<Protocol> {
    let is_numbered = value.is_integer() || {
        let text = value.string()?;
        !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
    };
    if is_numbered {
        numbered_protocol(value)
    } else {
        value.one_of(&Protocol::NAMES)
    }
}

fn numbered_protocol(value: &Value<'_>) -> Option<Protocol> {
    let number = match value.is_string() {
        true => value.parsed(|digits| {
            let number = digits.parse().ok().filter(|number| *number > 0);
            number.ok_or_else(|| Diagnostic::new(format!("`proto` is {digits}, expected 1 to 255")))
        })?,
        false => u8::try_from(value.integer(1..=u64::from(u8::MAX))?).ok()?,
    };
    let protocol = Protocol::of(number);
    if !matches!(protocol, Protocol::Other(_)) {
        value.store_string(&protocol.to_string());
    } else if EXTENSION_HEADERS.contains(&number) {
        value.warning(Diagnostic::new(format!(
            "in IPv6, {number} is an extension header, and limits see the protocol behind it"
        )));
    }
    Some(protocol)
}

/// Reads `icmp_types`, and returns them sorted and without repetitions.
pub(super) fn icmp_types(value: &Value<'_>) -> Vec<IcmpType> {
    if value.is_empty_list() {
        value.error(
            Diagnostic::new("an empty list would match every message")
                .suggest("remove the key to match any type"),
        );
    }
    let elements = value.list(usize::from(u8::MAX)).unwrap_or_default();
    let mut types: Vec<IcmpType> = elements.iter().filter_map(icmp_type).collect();
    types.sort_unstable();
    types.dedup();
    types
}

fn icmp_type(value: &Value<'_>) -> Option<IcmpType> {
    if !value.is_integer() {
        return value.one_of(&IcmpType::NAMES);
    }
    let number = u8::try_from(value.integer(0..=u64::from(u8::MAX))?).ok();
    let mut names = IcmpType::NAMES.iter();
    let of_v4 = names.clone().find(|(_, kind)| kind.v4 == number);
    let meant = of_v4.or_else(|| names.find(|(_, kind)| kind.v6 == number));
    value.error(
        Diagnostic::new(
            "`icmp_types` has a number, but ICMP and ICMPv6 number their types differently",
        )
        .suggest(match meant {
            Some((name, _)) => format!("did you mean \"{name}\"?"),
            None => "write a name, such as \"echo-request\"".to_string(),
        }),
    );
    None
}

/// Reads `length`: a number of bytes, or a range.
pub(super) fn length(value: &Value<'_>) -> Option<LengthRange> {
    if !value.is_integer() {
        return value.parsed(length_range);
    }
    let bytes = value.integer(u64::from(MIN_PACKET_BYTES)..=u64::from(u16::MAX))?;
    let bytes = u16::try_from(bytes).ok()?;
    Some(LengthRange {
        shortest: bytes,
        longest: bytes,
    })
}

/// Parses `84`, `0-64`, `-64` or `1200-`. As in ranges of ports, a colon or a dash may separate the ends.
fn length_range(text: &str) -> Result<LengthRange, Diagnostic> {
    let malformed = || {
        Diagnostic::new(format!(
            "\"{}\" is not a range of lengths",
            text.escape_debug()
        ))
        .suggest("write the bytes of the IP packet, up to 65535, like \"0-64\" or \"1200-\"")
    };
    let (first, last) = text.split_once(['-', ':', '–']).unwrap_or((text, text));
    let end = |digits: &str, open: u16| match digits.trim() {
        "" => Ok(open),
        digits => digits.parse().map_err(|_| malformed()),
    };
    if first.trim().is_empty() && last.trim().is_empty() {
        return Err(malformed());
    }
    let shortest = end(first, 0)?;
    let longest = end(last, u16::MAX)?;
    if shortest > longest {
        return Err(
            Diagnostic::new(format!("the range \"{shortest}-{longest}\" is backwards"))
                .suggest(format!("did you mean \"{longest}-{shortest}\"?")),
        );
    }
    if longest < MIN_PACKET_BYTES {
        return Err(Diagnostic::new(format!(
            "no IP packet is shorter than {MIN_PACKET_BYTES} bytes"
        ))
        .suggest("count the headers of IP and of the protocol above it too"));
    }
    Ok(LengthRange { shortest, longest })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn ranges_of_lengths_are_read_as_they_are_printed(one: u16, other in MIN_PACKET_BYTES..) {
            for longest in [one.max(other), u16::MAX] {
                let range = LengthRange { shortest: one.min(other), longest };
                prop_assert_eq!(length_range(&range.to_string()), Ok(range));
            }
        }

        #[test]
        fn any_text_is_a_usable_range_or_an_error(text in "[0-9 :–+a-]{0,12}") {
            if let Ok(range) = length_range(&text) {
                prop_assert!(text.contains(|letter: char| letter.is_ascii_digit()));
                prop_assert!(range.shortest <= range.longest && range.longest >= MIN_PACKET_BYTES);
            }
        }
    }
}
