//! The check of registered addresses. Everyone who may write a znode chooses the address in it.

use std::net::IpAddr;

use weir_model::prefix::Prefix;

use super::instance::Unused;

/// Returns true for an address that means the gate's own host or link, where metadata services listen too.
pub(super) fn is_local(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(v4) => {
            // Linux connects to the own host for 0.0.0.0.
            v4.octets()[0] == 0
                || v4.is_loopback()
                || v4.is_link_local()
                || v4.is_multicast()
                || v4.is_broadcast()
        }
        IpAddr::V6(v6) => {
            v6.is_unspecified()
                || v6.is_loopback()
                || v6.is_unicast_link_local()
                || v6.is_multicast()
        }
    }
}

/// Returns those addresses of one host that a gate may use, or the reason why there is none.
pub(super) fn allowed(addresses: &[IpAddr], within: &[Prefix]) -> Result<Vec<IpAddr>, Unused> {
    let mut reason = Unused::Unresolved;
    let mut allowed = Vec::new();
    for address in addresses.iter().map(IpAddr::to_canonical) {
        let contains =
            |prefix: &Prefix| Prefix::containing(address, prefix.length()) == Some(*prefix);
        if is_local(address) {
            reason = Unused::LocalAddress;
        } else if within.iter().any(contains) {
            allowed.push(address);
        } else {
            reason = Unused::OutsideWithin;
        }
    }
    if allowed.is_empty() {
        Err(reason)
    } else {
        Ok(allowed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(addresses: &str, within: &[Prefix]) -> Result<String, Unused> {
        let addresses: Vec<IpAddr> = addresses
            .split_whitespace()
            .map(|text| text.parse().unwrap())
            .collect();
        let allowed = allowed(&addresses, within)?;
        Ok(allowed
            .iter()
            .map(IpAddr::to_string)
            .collect::<Vec<_>>()
            .join(" "))
    }

    #[test]
    fn local_addresses_are_refused_even_inside_within() {
        let local = "127.0.0.1 127.9.9.9 169.254.7.7 0.0.0.0 0.1.2.3 224.0.0.1 255.255.255.255 \
                     ::1 :: fe80::1 febf::1 ff02::1 ::ffff:127.0.0.1 ::ffff:169.254.7.7 ::ffff:0.0.0.0";
        for address in local.split_whitespace() {
            assert_eq!(
                check(address, &Prefix::ANYWHERE),
                Err(Unused::LocalAddress),
                "{address}"
            );
        }
    }

    #[test]
    fn each_address_of_a_host_has_to_lie_within() {
        let within = ["192.0.2.0/24", "2001:db8::/64"].map(|text| text.parse().unwrap());
        let cases = [
            ("192.0.2.7", Ok("192.0.2.7")),
            ("::ffff:192.0.2.7", Ok("192.0.2.7")),
            (
                "127.0.0.1 2001:db8::7 198.51.100.7 192.0.2.255",
                Ok("2001:db8::7 192.0.2.255"),
            ),
            ("192.0.3.0", Err(Unused::OutsideWithin)),
            ("2001:db8:0:1::7", Err(Unused::OutsideWithin)),
            ("", Err(Unused::Unresolved)),
        ];
        for (addresses, expected) in cases {
            assert_eq!(
                check(addresses, &within),
                expected.map(str::to_owned),
                "{addresses}"
            );
        }
        let all_of_v6 = ["::/0".parse().unwrap()];
        assert_eq!(
            check("::ffff:192.0.2.7", &all_of_v6),
            Err(Unused::OutsideWithin)
        );
    }
}
