//! The address of a Vault server.

use std::net::IpAddr;
use std::str::FromStr;

use outbound::TargetUrl;

use crate::SettingsError;

/// `https://HOST[:PORT]`, or `http://` for a loopback host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VaultAddress(pub(crate) TargetUrl);

impl FromStr for VaultAddress {
    type Err = SettingsError;

    fn from_str(text: &str) -> Result<Self, SettingsError> {
        let url = text.parse::<TargetUrl>().ok().filter(|url| url.path() == "/");
        let url = url.ok_or(SettingsError::Address)?;
        let host = &url.endpoint().host;
        let is_loopback =
            host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        if !url.endpoint().is_tls && !is_loopback {
            return Err(SettingsError::NotHttps);
        }
        Ok(Self(url))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_for_loopback_only() {
        let parse = |text: &str| text.parse::<VaultAddress>().map(|it| it.0.endpoint().clone());
        for (text, host, port) in [
            ("https://vault.example", "vault.example", 443),
            ("https://vault.example:8200/", "vault.example", 8200),
            ("http://localhost:8200", "localhost", 8200),
            ("http://[::1]:8200", "::1", 8200),
        ] {
            let endpoint = parse(text).expect(text);
            assert_eq!((endpoint.host.as_str(), endpoint.port), (host, port));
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
