//! Addresses to listen on, in the forms that people write.

use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};

const FORMS: &str = "give an address with a port, such as 127.0.0.1:9000, localhost:9000, \
                     [::1]:9000, or :9000 for all interfaces";

/// Parses `IP:PORT`, `NAME:PORT` or `:PORT`. A name stands for its first address, IPv4 before IPv6.
///
/// # Errors
/// With the accepted forms, or the name that does not resolve.
pub fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim();
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    let (host, port) = text.rsplit_once(':').ok_or(FORMS)?;
    let port: u16 = port.parse().map_err(|_| FORMS)?;
    let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        && host.bytes().any(|byte| byte.is_ascii_alphabetic());
    if host.is_empty() {
        Ok((Ipv4Addr::UNSPECIFIED, port).into())
    } else if host.eq_ignore_ascii_case("localhost") {
        Ok((Ipv4Addr::LOCALHOST, port).into())
    } else if is_name {
        let found = (host, port).to_socket_addrs().ok();
        let first = found.and_then(|found| found.min_by_key(SocketAddr::is_ipv6));
        first.ok_or_else(|| format!("the name {host} does not resolve; {FORMS}"))
    } else {
        Err(FORMS.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_need_a_port() {
        for (text, address) in [
            (":9000", "0.0.0.0:9000"),
            ("LocalHost:0", "127.0.0.1:0"),
            ("[::]:1", "[::]:1"),
            (" 192.0.2.1:80 ", "192.0.2.1:80"),
        ] {
            assert_eq!(listen_address(text).map(|a| a.to_string()).as_deref(), Ok(address));
        }
        for text in ["", "9000", "localhost", ":65536", "::1", "1.2.3:4", "http://localhost:1"] {
            assert_eq!(listen_address(text), Err(FORMS.to_owned()), "{text}");
        }
    }
}
