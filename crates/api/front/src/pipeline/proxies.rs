//! Trusted proxies: the peers whose `X-Forwarded-For` and `X-Forwarded-Proto` name the client and its scheme.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;

use http::{HeaderMap, HeaderName};

use crate::listener::{Peer, TlsFacts};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// An address or a CIDR range: `10.0.0.7`, `10.0.0.0/8`, `fd00::/8`. An IPv4-mapped IPv6 address counts as its IPv4 address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpRange {
    network: IpAddr,
    /// Trailing bits that may differ from `network`.
    host_bits: u32,
}

/// The text is no [`IpRange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected an address or a CIDR range, such as 10.0.0.7, 10.0.0.0/8 or fd00::/8")]
pub struct IpRangeError;

impl FromStr for IpRange {
    type Err = IpRangeError;

    fn from_str(text: &str) -> Result<Self, IpRangeError> {
        let text = text.trim();
        let (address, prefix) = text.split_once('/').map_or((text, None), |(a, p)| (a, Some(p)));
        let address: IpAddr = address.parse().map_err(|_| IpRangeError)?;
        let bits: u32 = if address.is_ipv4() { 32 } else { 128 };
        let prefix = prefix.map_or(Ok(bits), str::parse).map_err(|_| IpRangeError)?;
        let host_bits = bits.checked_sub(prefix).ok_or(IpRangeError)?;
        let network = if host_bits <= 32 { address.to_canonical() } else { address };
        Ok(Self { network, host_bits })
    }
}

impl IpRange {
    fn contains(self, address: IpAddr) -> bool {
        let difference = match (self.network, address) {
            (IpAddr::V4(ours), IpAddr::V4(theirs)) => (ours.to_bits() ^ theirs.to_bits()).into(),
            (IpAddr::V6(ours), IpAddr::V6(theirs)) => ours.to_bits() ^ theirs.to_bits(),
            _ => return false,
        };
        difference.checked_shr(self.host_bits).unwrap_or(0) == 0
    }
}

/// The peers that may speak for their clients. The default trusts none.
#[derive(Clone, Debug, Default)]
pub struct TrustedProxies(Arc<[IpRange]>);

impl FromIterator<IpRange> for TrustedProxies {
    fn from_iter<I: IntoIterator<Item = IpRange>>(ranges: I) -> Self {
        Self(ranges.into_iter().collect())
    }
}

impl TrustedProxies {
    /// The client's address, and whether the client used TLS.
    ///
    /// Each proxy appends its own peer, so only the right end of the list is reliable. The client is the first address from the right that is
    /// not a trusted proxy. An unreadable entry ends the walk at the proxy that wrote it.
    pub(super) fn resolve(&self, peer: &Peer, headers: &HeaderMap) -> (IpAddr, bool) {
        let mut client = peer.address.ip().to_canonical();
        if !self.trusts(client) {
            return (client, peer.is_tls);
        }
        let mut hops = 0;
        for hop in from_the_right(headers, &FORWARDED_FOR).map_while(parse_hop) {
            (client, hops) = (hop, hops + 1);
            if !self.trusts(client) {
                break;
            }
        }
        // The scheme that the outermost trusted proxy wrote. Inner proxies may pass it on without adding theirs.
        let scheme = from_the_right(headers, &FORWARDED_PROTO).take(hops.max(1)).last();
        (client, scheme.map_or(peer.is_tls, |scheme| scheme.eq_ignore_ascii_case(b"https")))
    }

    /// The client's handshake. That of a proxy says nothing about its client.
    pub(super) fn client_tls(&self, peer: &Peer, headers: &HeaderMap) -> Option<TlsFacts> {
        let forwards =
            || headers.contains_key(FORWARDED_FOR) || headers.contains_key(FORWARDED_PROTO);
        peer.tls.filter(|_| !(self.trusts(peer.address.ip().to_canonical()) && forwards()))
    }

    /// Whether a program on this machine has sent the request itself. Any sign of a proxy, trusted or not, denies that.
    pub(super) fn is_local(&self, peer: &Peer, headers: &HeaderMap) -> bool {
        let address = peer.address.ip().to_canonical();
        let is_of_proxy = |name: &str| {
            name.starts_with("x-forwarded-") || matches!(name, "forwarded" | "via" | "x-real-ip")
        };
        address.is_loopback()
            && !self.trusts(address)
            && !headers.keys().map(HeaderName::as_str).any(is_of_proxy)
    }

    fn trusts(&self, address: IpAddr) -> bool {
        self.0.iter().any(|range| range.contains(address))
    }
}

/// The entries of a list header, last first. They stay bytes: a client's garbage on the left must not hide what the proxies appended.
fn from_the_right<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a [u8]> {
    let lines = headers.get_all(name).into_iter().rev();
    lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

/// Reads an address, which some proxies write with a port or in brackets.
fn parse_hop(entry: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(entry).ok()?;
    let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
    let bracketed = || text.strip_prefix('[')?.strip_suffix(']')?.parse::<Ipv6Addr>().ok();
    let address = text.parse().ok().or_else(with_port).or_else(|| bracketed().map(IpAddr::V6))?;
    Some(address.to_canonical())
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn only_a_loopback_peer_that_is_no_proxy_is_local() {
        let proxies = TrustedProxies::from_iter(["127.0.0.2".parse().unwrap()]);
        let local = ["127.0.0.1:1", "[::1]:1", "127.0.0.2:1", "192.0.2.1:1"].map(|address| {
            let peer = Peer { address: address.parse().unwrap(), is_tls: false, tls: None };
            proxies.is_local(&peer, &HeaderMap::new())
        });
        assert_eq!(local, [true, true, false, false]);
    }

    #[test]
    fn ranges_contain_their_addresses() {
        for (range, inside, outside) in [
            ("10.0.0.7", "10.0.0.7", "10.0.0.6"),
            (" 10.1.2.3/9", "10.127.255.255", "10.128.0.0"),
            ("0.0.0.0/0", "255.1.1.1", "::1"),
            ("::/0", "ffff::1", "10.0.0.1"),
            ("fd00::/8", "fdff::1", "fe00::1"),
            ("::ffff:10.0.0.0/104", "10.9.9.9", "11.0.0.0"),
        ] {
            let parsed: IpRange = range.parse().expect("a range");
            let contains = |address: &str| parsed.contains(address.parse().expect("an address"));
            assert!(contains(inside) && !contains(outside), "{range}");
        }
        for text in ["", "proxy", "10.0.0.0/", "10.0.0.0/33", "::/129", "10.0.0/8", "10.0.0.1:80"] {
            assert_eq!(text.parse::<IpRange>(), Err(IpRangeError), "{text}");
        }
    }

    fn resolve(peer: &str, hops: &[&[u8]], schemes: &str) -> (String, bool) {
        let proxies: TrustedProxies = "10.0.0.0/8".parse().into_iter().collect();
        let mut headers = HeaderMap::new();
        for line in hops {
            headers.append(FORWARDED_FOR, HeaderValue::from_bytes(line).expect("a value"));
        }
        headers.insert(FORWARDED_PROTO, schemes.parse().expect("a value"));
        let address = SocketAddr::new(peer.parse().expect("an address"), 1);
        let (client, is_secure) =
            proxies.resolve(&Peer { address, is_tls: false, tls: None }, &headers);
        (client.to_string(), is_secure)
    }

    #[test]
    fn the_client_is_the_first_untrusted_hop_from_the_right() {
        let client = |peer, hops: &[&[u8]]| resolve(peer, hops, "http").0;
        assert_eq!(client("192.0.2.1", &[b"192.0.2.2"]), "192.0.2.1");
        assert_eq!(client("::ffff:192.0.2.1", &[]), "192.0.2.1");
        assert_eq!(client("10.0.0.1", &[]), "10.0.0.1");
        assert_eq!(client("::ffff:10.0.0.1", &[b"10.0.0.9, 192.0.2.2, 10.0.0.2"]), "192.0.2.2");
        assert_eq!(client("10.0.0.1", &[b"192.0.2.3", b"192.0.2.2:443", b"10.0.0.2"]), "192.0.2.2");
        assert_eq!(client("10.0.0.1", &[b"[2001:db8::1],::ffff:10.0.0.2"]), "2001:db8::1");
        assert_eq!(client("10.0.0.1", &[b"\xff\xfe, 192.0.2.2"]), "192.0.2.2");
        assert_eq!(client("10.0.0.1", &[b"192.0.2.2, unknown, 10.0.0.2"]), "10.0.0.2");
        assert_eq!(client("10.0.0.1", &[b"10.0.0.3, 10.0.0.2"]), "10.0.0.3");
    }

    #[test]
    fn the_scheme_is_that_of_the_outermost_trusted_proxy() {
        let is_secure = |peer, hops: &[u8], schemes| resolve(peer, &[hops], schemes).1;
        assert!(!is_secure("192.0.2.1", b"192.0.2.2", "https"));
        assert!(is_secure("10.0.0.1", b"", "HTTPS"));
        assert!(!is_secure("10.0.0.1", b"192.0.2.2", "https, http"));
        assert!(is_secure("10.0.0.1", b"192.0.2.2, 10.0.0.2", "http, https, http"));
        assert!(is_secure("10.0.0.1", b"192.0.2.2, 10.0.0.2", "https"));
        assert!(!is_secure("10.0.0.1", b"192.0.2.2", "httpsx"));
    }
}
