//! Where a node listens, and which transport reaches it there.

use std::fmt;
use std::str::FromStr;

/// What carries the messages. The messages are the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Transport {
    /// gRPC: HTTP/2 over TLS over TCP.
    Grpc,
    /// QUIC, over UDP.
    Quic,
}

impl Transport {
    const fn scheme(self) -> &'static str {
        match self {
            Self::Grpc => "grpc",
            Self::Quic => "quic",
        }
    }
}

/// A node's URL: `grpc://host:port` or `quic://host:port`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NodeAddress {
    /// How to go there.
    pub transport: Transport,
    /// A name or an IP address; one of IPv6 without its brackets.
    pub host: String,
    /// TCP or UDP, by the transport.
    pub port: u16,
}

/// Why text is no node's URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAddress {
    /// No `://`, or something else before it.
    #[error("`{0}` must begin with grpc:// or quic://")]
    Scheme(String),
    /// Nothing, or something that is no host, before the port.
    #[error("`{0}` names no host: write a name, an IPv4 address, or an IPv6 address in brackets")]
    Host(String),
    /// No port, or none from 1 to 65535.
    #[error("`{0}` must end with a port from 1 to 65535")]
    Port(String),
    /// Something follows the port.
    #[error("`{0}` must end after the port: a node has no path")]
    Path(String),
}

impl FromStr for NodeAddress {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let shown = || text.chars().take(128).collect::<String>();
        let (scheme, rest) =
            text.split_once("://").ok_or_else(|| InvalidAddress::Scheme(shown()))?;
        let transport =
            [Transport::Grpc, Transport::Quic].into_iter().find(|t| t.scheme() == scheme);
        let transport = transport.ok_or_else(|| InvalidAddress::Scheme(shown()))?;
        if rest.contains(['/', '?', '#']) {
            return Err(InvalidAddress::Path(shown()));
        }
        let (host, port) = rest.rsplit_once(':').ok_or_else(|| InvalidAddress::Port(shown()))?;
        let digits = !port.is_empty() && port.bytes().all(|b| b.is_ascii_digit());
        let port = port.parse().ok().filter(|port| digits && *port > 0);
        let port = port.ok_or_else(|| InvalidAddress::Port(shown()))?;
        let host = host_of(host).ok_or_else(|| InvalidAddress::Host(shown()))?.to_owned();
        Ok(Self { transport, host, port })
    }
}

fn host_of(text: &str) -> Option<&str> {
    if let Some(inner) = text.strip_prefix('[') {
        return inner.strip_suffix(']').filter(|ip| ip.parse::<std::net::Ipv6Addr>().is_ok());
    }
    let is_name = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_');
    (!text.is_empty() && text.bytes().all(is_name)).then_some(text)
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { transport, host, port } = self;
        match host.contains(':') {
            true => write!(f, "{}://[{host}]:{port}", transport.scheme()),
            false => write!(f, "{}://{host}:{port}", transport.scheme()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_round_trip() {
        for text in ["grpc://node-1.example:7400", "quic://10.0.0.7:1", "grpc://[fd00::1]:65535"] {
            let address: NodeAddress = text.parse().expect("a node's URL");
            assert_eq!(address.to_string(), text);
        }
        let address: NodeAddress = "quic://[::1]:7400".parse().expect("a node's URL");
        assert_eq!((address.transport, address.host.as_str()), (Transport::Quic, "::1"));
    }

    #[test]
    fn errors_say_what_is_wrong() {
        let error = |text: &str| text.parse::<NodeAddress>().expect_err(text);
        for text in ["", "node:7400", "http://node:7400", "GRPC://node:7400"] {
            assert!(matches!(error(text), InvalidAddress::Scheme(_)), "{text}");
        }
        for text in
            ["grpc://node", "grpc://node:", "grpc://node:0", "grpc://node:+1", "grpc://n:65536"]
        {
            assert!(matches!(error(text), InvalidAddress::Port(_)), "{text}");
        }
        for text in
            ["grpc://:1", "grpc://fd00::1:1", "grpc://[::1:1", "grpc://a b:1", "grpc://u@h:1"]
        {
            assert!(matches!(error(text), InvalidAddress::Host(_)), "{text}");
        }
        assert!(matches!(error("grpc://node:1/"), InvalidAddress::Path(_)));
    }
}
