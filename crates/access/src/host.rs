//! The host of an ACL: `*`, an IP address, or a CIDR range (KIP-1276).

use std::net::IpAddr;

/// The bits of `::ffff:0:0/96`, which precede the IPv4 address in an IPv4-mapped IPv6 address.
const MAPPED_PREFIX_BITS: u32 = 96;

/// Returns whether the host of an ACL matches a client's address. Text that is not an address or range, such as a host
/// name or a stored `10.0.0.0/33`, matches nothing.
pub(crate) fn matches(pattern: &str, client: IpAddr) -> bool {
    let client = client.to_canonical();
    if pattern.contains('/') {
        return Cidr::parse(pattern).is_ok_and(|range| range.contains(client));
    }
    pattern == "*" || pattern.parse().is_ok_and(|address: IpAddr| address.to_canonical() == client)
}

/// A range of addresses. As in Kafka, the bits of `address` after the prefix are ignored.
pub(crate) struct Cidr {
    address: IpAddr,
    prefix_bits: u32,
}

impl Cidr {
    /// Parses `ADDRESS/LENGTH`. The error says which part is invalid.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let (address, length) = text.split_once('/').unwrap_or((text, ""));
        let address: IpAddr =
            address.parse().map_err(|_| "expected an IPv4 or IPv6 address before the slash")?;
        let (max_bits, invalid_length) = match address {
            IpAddr::V4(_) => (32, "the prefix length must be between 0 and 32"),
            IpAddr::V6(_) => (128, "the prefix length must be between 0 and 128"),
        };
        let is_valid = |bits: &u32| *bits <= max_bits && !length.starts_with('+');
        let prefix_bits = length.parse().ok().filter(is_valid).ok_or(invalid_length)?;
        // IPv4 clients are identified by their IPv4 address, even on an IPv6 socket.
        Ok(match (address.to_canonical(), prefix_bits.checked_sub(MAPPED_PREFIX_BITS)) {
            (address @ IpAddr::V4(_), Some(prefix_bits)) => Self { address, prefix_bits },
            _ => Self { address, prefix_bits },
        })
    }

    fn contains(&self, client: IpAddr) -> bool {
        let common_bits = match (self.address, client) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= self.prefix_bits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_matches_from_its_first_to_its_last_address() {
        let cases: [(&str, &[&str], &[&str]); 11] = [
            ("127.0.0.0/8", &["127.0.0.0", "127.255.255.255", "::ffff:127.0.0.1"], &["128.0.0.0", "::1"]),
            ("192.168.1.128/25", &["192.168.1.128", "192.168.1.255"], &["192.168.1.127", "192.168.2.128"]),
            ("10.1.2.3/16", &["10.1.0.0", "10.1.255.255"], &["10.0.255.255", "10.2.0.0"]),
            ("10.0.0.7/32", &["10.0.0.7"], &["10.0.0.6"]),
            ("0.0.0.0/0", &["0.0.0.0", "255.255.255.255"], &["2001:db8::1"]),
            ("2001:db8::/33", &["2001:db8::", "2001:db8:7fff::1"], &["2001:db8:8000::", "32.1.13.184"]),
            ("2001:DB8:0:0:0:0:0:7/128", &["2001:db8::7"], &["2001:db8::6"]),
            ("::/0", &["::1", "ffff::"], &["10.0.0.7"]),
            ("::ffff:10.0.0.0/104", &["10.9.9.9", "::ffff:10.0.0.1"], &["11.0.0.0"]),
            ("::ffff:10.0.0.7", &["10.0.0.7"], &["10.0.0.8"]),
            ("10.0.0.0/33", &[], &["10.0.0.0"]),
        ];
        for (pattern, inside, outside) in cases {
            for (clients, expected) in [(inside, true), (outside, false)] {
                for client in clients {
                    assert_eq!(matches(pattern, client.parse().unwrap()), expected, "{pattern} {client}");
                }
            }
        }
    }
}
