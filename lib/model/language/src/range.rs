//! Ranges of addresses, and their division into prefixes.

use std::{
    iter,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use weir_model::prefix::Prefix;

/// The addresses from `first` to `last`. Both are of one family, and in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AddressRange {
    first: IpAddr,
    last: IpAddr,
}

impl AddressRange {
    /// Returns `None` if the addresses are of different families, or backwards.
    pub(super) fn new(first: IpAddr, last: IpAddr) -> Option<Self> {
        (first.is_ipv4() == last.is_ipv4() && first <= last).then_some(Self { first, last })
    }

    /// Returns the fewest prefixes that have exactly these addresses, in order.
    pub(super) fn prefixes(self) -> impl Iterator<Item = Prefix> {
        let last = bits(self.last);
        let mut next = Some(bits(self.first));
        iter::from_fn(move || {
            let first = next.filter(|first| *first <= last)?;
            let fitting = (last - first).checked_add(1).map_or(128, u128::ilog2);
            let host_bits = first.trailing_zeros().min(fitting);
            let size = 1_u128.checked_shl(host_bits);
            next = size.and_then(|size| first.checked_add(size));
            let length = width(self.first) - host_bits as u8;
            Prefix::containing(with_bits(self.first, first), length)
        })
    }
}

/// Returns the two halves of a prefix; `None` for a single address.
pub(super) fn halves(prefix: Prefix) -> Option<[Prefix; 2]> {
    let address = prefix.address();
    let length = prefix.length() + 1;
    let upper = bits(address) | 1 << width(address).checked_sub(length)?;
    Some([
        Prefix::containing(address, length)?,
        Prefix::containing(with_bits(address, upper), length)?,
    ])
}

/// Parses an address. The numbers of an IPv4 address may have zeros in front, and are decimal even then.
pub(super) fn padded_address(text: &str) -> Option<IpAddr> {
    padded_v4(text).map_or_else(|| text.parse().ok(), |address| Some(address.into()))
}

fn padded_v4(text: &str) -> Option<Ipv4Addr> {
    let mut octets = [0_u8; 4];
    let (mut index, mut digits) = (0, 0);
    for byte in text.bytes() {
        match byte {
            b'0'..=b'9' if digits < 3 => {
                octets[index] = octets[index].checked_mul(10)?.checked_add(byte - b'0')?;
                digits += 1;
            }
            b'.' if digits > 0 && index < 3 => (index, digits) = (index + 1, 0),
            _ => return None,
        }
    }
    (index == 3 && digits > 0).then(|| octets.into())
}

const fn width(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// Returns the address with these bits in the family of `like`.
fn with_bits(like: IpAddr, bits: u128) -> IpAddr {
    match like {
        IpAddr::V4(_) => Ipv4Addr::from_bits(bits as u32).into(),
        IpAddr::V6(_) => Ipv6Addr::from_bits(bits).into(),
    }
}
