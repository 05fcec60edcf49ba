//! The kinds of addresses that a named target must not have. Private networks are permitted: identity providers usually live there.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const METADATA: &str = "a cloud metadata";
/// The metadata services outside 169.254.0.0/16: Alibaba, Oracle and Azure.
const METADATA_V4: [[u8; 4]; 3] = [[100, 100, 100, 200], [192, 0, 0, 192], [168, 63, 129, 16]];
/// The first 32 bits of the metadata services of AWS, Google, Oracle, Scaleway and Akamai.
const METADATA_V6: [[u16; 2]; 5] =
    [[0xfd00, 0xec2], [0xfd20, 0xce], [0xfd00, 0xc1], [0xfd00, 0x42], [0xfd00, 0xa9fe]];

/// The forbidden kind of `address` with its article, such as "a loopback"; `None` for a permitted address.
pub(crate) fn forbidden_kind(address: IpAddr) -> Option<&'static str> {
    match address {
        IpAddr::V4(address) => kind_v4(address),
        IpAddr::V6(address) => kind_v6(address).or_else(|| kind_v4(embedded_v4(address)?)),
    }
}

/// Whether `address` belongs to a private or carrier network. Tenants' targets must not have one.
pub(crate) fn is_private(address: IpAddr) -> bool {
    let is_private_v4 = |address: Ipv4Addr| {
        address.is_private() || matches!(address.octets(), [100, 64..=127, ..] | [198, 18 | 19, ..])
    };
    match address {
        IpAddr::V4(address) => is_private_v4(address),
        IpAddr::V6(address) => {
            matches!(address.segments()[0], 0xfc00..=0xfdff | 0xfec0..=0xfeff)
                || embedded_v4(address).is_some_and(is_private_v4)
        }
    }
}

fn kind_v4(address: Ipv4Addr) -> Option<&'static str> {
    match address.octets() {
        [0, ..] => Some("an unspecified"),
        [127, ..] => Some("a loopback"),
        [169, 254, ..] => Some("a link-local"),
        [224..=239, ..] => Some("a multicast"),
        [240..=255, ..] => Some("a reserved"),
        octets => METADATA_V4.contains(&octets).then_some(METADATA),
    }
}

fn kind_v6(address: Ipv6Addr) -> Option<&'static str> {
    match address.segments() {
        [0, 0, 0, 0, 0, 0, 0, 0] => Some("an unspecified"),
        [0, 0, 0, 0, 0, 0, 0, 1] => Some("a loopback"),
        [0xfe80..=0xfebf, ..] => Some("a link-local"),
        [0xff00..=0xffff, ..] => Some("a multicast"),
        // A network chooses the place of the IPv4 address within this prefix of NAT64.
        [0x64, 0xff9b, 1, ..] => Some("a reserved"),
        [first, second, ..] => METADATA_V6.contains(&[first, second]).then_some(METADATA),
    }
}

/// The IPv4 address that the system, a translator or a tunnel would reach for `address`.
fn embedded_v4(address: Ipv6Addr) -> Option<Ipv4Addr> {
    let (high, low) = match address.segments() {
        // Compatible, mapped, translated, and NAT64.
        [0, 0, 0, 0, 0, 0 | 0xffff, high, low]
        | [0, 0, 0, 0, 0xffff, 0, high, low]
        | [0x64, 0xff9b, 0, 0, 0, 0, high, low] => (high, low),
        // 6to4.
        [0x2002, high, low, ..] => (high, low),
        // Teredo.
        [0x2001, 0, .., high, low] => (!high, !low),
        // ISATAP.
        [.., 0 | 0x200, 0x5efe, high, low] => (high, low),
        _ => return None,
    };
    Some(Ipv4Addr::from(u32::from(high) << 16 | u32::from(low)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_their_kind_in_every_form() {
        for (kind, addresses) in [
            (Some("an unspecified"), "0.0.0.0 0.1.2.3 :: ::ffff:0.0.0.0"),
            (Some("a loopback"), "127.0.0.1 127.255.0.9 ::1 ::ffff:127.0.0.1 ::127.0.0.1"),
            (Some("a loopback"), "::ffff:0:7f00:1 64:ff9b::7f00:1 2002:7f00:1:: 2001::80ff:fffe"),
            (Some("a link-local"), "169.254.169.254 fe80::1 febf::1 ::ffff:169.254.169.254"),
            (Some("a link-local"), "2001:db8::5efe:169.254.0.1"),
            (Some("a multicast"), "224.0.0.1 239.1.1.1 ff02::1"),
            (Some("a reserved"), "255.255.255.255 240.0.0.1 64:ff9b:1::1"),
            (Some(METADATA), "100.100.100.200 168.63.129.16 fd00:ec2::254 ::ffff:192.0.0.192"),
            (None, "192.0.2.1 10.0.0.1 192.168.1.1 169.253.0.1 2001:db8::1 fd12::1"),
            (None, "::ffff:192.0.2.1 64:ff9b::192.0.2.1"),
        ] {
            for text in addresses.split(' ') {
                assert_eq!(forbidden_kind(text.parse().expect(text)), kind, "{text}");
            }
        }
    }
}
