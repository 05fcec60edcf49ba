//! The address of a Vault server.

use std::net::IpAddr;
use std::str::FromStr;

use http::Uri;

use crate::SettingsError;

/// `https://HOST[:PORT]`, or `http://` for a loopback host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VaultAddress {
    /// The value of the `Host` header.
    pub(crate) authority: String,
    /// A name or an IP address without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) is_https: bool,
}

impl FromStr for VaultAddress {
    type Err = SettingsError;

    fn from_str(text: &str) -> Result<Self, SettingsError> {
        let uri: Uri = text.parse().map_err(|_| SettingsError::Address)?;
        let (is_https, default_port) = match uri.scheme_str() {
            Some("https") => (true, 443),
            Some("http") => (false, 80),
            _ => return Err(SettingsError::Address),
        };
        let authority = uri.authority().ok_or(SettingsError::Address)?;
        // A user makes the prefix differ, and a malformed port the rest.
        let port = match authority.as_str().strip_prefix(authority.host()) {
            Some("") => Some(default_port),
            Some(rest) => rest.strip_prefix(':').and_then(|port| port.parse().ok()),
            None => None,
        };
        let host = authority.host().trim_start_matches('[').trim_end_matches(']');
        let is_bare = !host.is_empty() && uri.path() == "/" && uri.query().is_none();
        let port = port.filter(|_| is_bare).ok_or(SettingsError::Address)?;
        let is_loopback =
            host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        if !is_https && !is_loopback {
            return Err(SettingsError::NotHttps);
        }
        Ok(Self { authority: authority.to_string(), host: host.to_owned(), port, is_https })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_for_loopback_only() {
        let parse = |text: &str| text.parse::<VaultAddress>().map(|it| (it.host, it.port));
        for (text, host, port) in [
            ("https://vault.example", "vault.example", 443),
            ("https://vault.example:8200/", "vault.example", 8200),
            ("http://localhost:8200", "localhost", 8200),
            ("http://[::1]:8200", "::1", 8200),
        ] {
            assert_eq!(parse(text).expect(text), (host.to_owned(), port));
        }
        for text in ["http://vault.example", "http://localhost.example", "http://192.0.2.1"] {
            assert!(matches!(parse(text), Err(SettingsError::NotHttps)), "{text}");
        }
        for text in [
            "",
            "v:8200",
            "ftp://v",
            "https://u@v",
            "https://v/v1",
            "https://v?a",
            "https://v:99999",
        ] {
            assert!(matches!(parse(text), Err(SettingsError::Address)), "{text}");
        }
    }
}
