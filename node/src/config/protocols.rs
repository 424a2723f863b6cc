//! Names of IP protocols, as in `/etc/protocols`, which a container may lack.

use weir_language::{Diagnostic, Value};

/// Maximum number of protocols in a list.
const MAX_PROTOCOLS: usize = 64;

pub(super) const ICMP: u8 = 1;
pub(super) const TCP: u8 = 6;
pub(super) const UDP: u8 = 17;
pub(super) const ICMP_V6: u8 = 58;

/// From IANA's registry "Protocol Numbers".
const NAMES: [(&str, u8); 40] = [
    ("icmp", ICMP),
    ("igmp", 2),
    ("ipencap", 4),
    ("st", 5),
    ("tcp", TCP),
    ("egp", 8),
    ("igp", 9),
    ("udp", UDP),
    ("rdp", 27),
    ("dccp", 33),
    ("ipv6", 41),
    ("idrp", 45),
    ("rsvp", 46),
    ("gre", 47),
    ("dsr", 48),
    ("esp", 50),
    ("ah", 51),
    ("narp", 54),
    ("mobile", 55),
    ("skip", 57),
    ("ipv6-icmp", ICMP_V6),
    ("vines", 83),
    ("eigrp", 88),
    ("ospf", 89),
    ("ipip", 94),
    ("etherip", 97),
    ("encap", 98),
    ("pim", 103),
    ("ipcomp", 108),
    ("vrrp", 112),
    ("pgm", 113),
    ("l2tp", 115),
    ("isis", 124),
    ("sctp", 132),
    ("fc", 133),
    ("udplite", 136),
    ("mpls-in-ip", 137),
    ("manet", 138),
    ("hip", 139),
    ("wesp", 141),
];

/// Reads a list of names and numbers. `icmp` stands for ICMPv6 too, as in limits.
pub(super) fn list(value: &Value<'_>) -> Option<Vec<u8>> {
    let elements = value.list(MAX_PROTOCOLS)?;
    if elements.is_empty() {
        value.error(
            Diagnostic::new("`protocols` is empty, expected at least one").suggest(
                "write `protocols = [\"ospf\", \"vrrp\"]`, or remove the key for TCP and UDP",
            ),
        );
        return None;
    }
    let numbers: Option<Vec<u8>> = elements.iter().map(one).collect();
    let mut numbers = numbers?;
    if numbers.contains(&ICMP) {
        numbers.push(ICMP_V6);
    }
    numbers.sort_unstable();
    numbers.dedup();
    Some(numbers)
}

fn one(value: &Value<'_>) -> Option<u8> {
    if value.is_integer() {
        let number = value.integer(0..=u64::from(u8::MAX))?;
        return u8::try_from(number).ok();
    }
    value.parsed(|text| {
        let by_name = NAMES
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(text));
        let number = by_name.map(|(_, number)| *number);
        number.or_else(|| text.parse().ok()).ok_or_else(|| {
            Diagnostic::new(format!(
                "\"{}\" is not a known protocol",
                text.escape_debug()
            ))
            .suggest("write its number, 0 to 255; /etc/protocols lists them")
        })
    })
}

/// Returns the name of a protocol, or its number.
pub(super) fn name(number: u8) -> String {
    let known = NAMES.iter().find(|(_, known)| *known == number);
    known.map_or_else(|| number.to_string(), |(name, _)| (*name).to_owned())
}
