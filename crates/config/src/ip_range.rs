//! IP addresses and CIDR ranges in settings.

use core::net::IpAddr;

use crate::value::{FromValue, Value};

/// An IP address, or a range of them in CIDR notation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpRange {
    network: IpAddr,
    /// The number of trailing bits that may differ.
    host_bits: u32,
}

impl IpRange {
    /// Returns whether the range covers its whole address family.
    pub(crate) fn is_everything(&self) -> bool {
        self.host_bits == if self.network.is_ipv4() { 32 } else { 128 }
    }

    /// Parses `ADDRESS` or `ADDRESS/PREFIX`.
    ///
    /// # Errors
    /// A message that names `text` and the problem.
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = |problem: String| format!("{text:?} is not an IP address or a CIDR range: {problem}");
        let (address, prefix) =
            text.split_once('/').map_or((text, None), |(left, right)| (left, Some(right)));
        let network: IpAddr = address.trim_matches(['[', ']']).parse().map_err(|_| {
            wrong(
                "expected for example 10.0.0.7, 10.0.0.0/24 or fd00::/64, without host names or ports"
                    .to_owned(),
            )
        })?;
        let bits: u32 = if network.is_ipv4() { 32 } else { 128 };
        let host_bits = prefix.map_or(Some(0), |prefix| bits.checked_sub(prefix.parse().ok()?));
        let host_bits = host_bits.ok_or_else(|| wrong(format!("the prefix length must be 0 to {bits}")))?;
        // `::ffff:10.0.0.0/104` is a range of IPv4 addresses.
        Ok(Self { network: if host_bits <= 32 { network.to_canonical() } else { network }, host_bits })
    }

    /// Whether `address` is in the range. An IPv4-mapped IPv6 address counts as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        let difference = match (self.network, address.to_canonical()) {
            (IpAddr::V4(network), IpAddr::V4(address)) => u128::from(network.to_bits() ^ address.to_bits()),
            (IpAddr::V6(network), IpAddr::V6(address)) => network.to_bits() ^ address.to_bits(),
            _ => return false,
        };
        difference.checked_shr(self.host_bits).unwrap_or(0) == 0
    }
}

impl FromValue for Vec<IpRange> {
    fn from_value(value: Option<&Value>) -> Option<Self> {
        let Value::List(parts) = value? else { return None };
        parts.iter().map(|part| IpRange::parse(part).ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    #[test]
    fn a_range_contains_exactly_its_addresses() {
        for (range, inside, outside) in [
            ("10.0.0.7", "10.0.0.7", "10.0.0.6"),
            ("10.0.0.7/32", "::ffff:10.0.0.7", "::10.0.0.7"),
            ("10.0.2.9/23", "10.0.3.255", "10.0.4.0"),
            ("0.0.0.0/0", "255.255.255.255", "::1"),
            ("::ffff:10.0.0.0/104", "10.9.9.9", "11.0.0.0"),
            ("[::1]", "::1", "127.0.0.1"),
            ("fd00::/64", "fd00::ffff:0:0:1", "fd00:0:0:1::"),
            ("::/0", "ffff::1", "10.0.0.1"),
        ] {
            let parsed = IpRange::parse(range).unwrap();
            assert!(parsed.contains(inside.parse().unwrap()), "{range}");
            assert!(!parsed.contains(outside.parse().unwrap()), "{range}");
        }
    }

    #[test]
    fn a_malformed_range_stops_the_start() {
        for text in ["proxy.example.com", "10.0.0.1:80", "10.0.0.0/33", "10.0.0.0/", "::/129", "10.0.0.0/-1"]
        {
            let error = Settings::from_pairs(&[("proxy.protocol.trusted.addresses", text)]).unwrap_err();
            assert!(error.to_string().contains("is not an IP address or a CIDR range"), "{error}");
        }
    }
}
