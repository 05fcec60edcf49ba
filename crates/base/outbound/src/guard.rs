//! The decision which targets may be reached, and the connection to a checked address.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use runtime::Clock;
use tokio::net::{TcpStream, lookup_host};

use crate::address::{forbidden_kind, is_private};
use crate::dial::connect_tcp;
use crate::target::host_and_port;
use crate::{Endpoint, MalformedTarget, OutboundError};

/// `HOST[:PORT]`: a target that the operator exempts from the guard. Without a port it stands for all ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowedHost {
    host: String,
    port: Option<u16>,
}

impl FromStr for AllowedHost {
    type Err = MalformedTarget;

    fn from_str(text: &str) -> Result<Self, MalformedTarget> {
        host_and_port(text.trim()).map(|(host, port)| Self { host, port })
    }
}

/// Admits a target that the operator has listed under the name by which it is called, or one with TLS and only permitted addresses.
#[derive(Clone, Debug, Default)]
pub struct OutboundGuard {
    allowed: Vec<AllowedHost>,
    is_open: bool,
    refuses_private: bool,
    is_lenient: bool,
    /// Tests have servers only on loopback.
    #[cfg(test)]
    pub(crate) takes_loopback_as_public: bool,
}

impl OutboundGuard {
    /// With the operator's exemptions.
    pub fn new(allowed: Vec<AllowedHost>) -> Self {
        Self { allowed, ..Self::default() }
    }

    /// The same guard, which also refuses private networks.
    #[must_use]
    pub fn public_only(&self) -> Self {
        Self { refuses_private: true, ..self.clone() }
    }

    /// The same guard, which also admits loopback and plain HTTP. Link-local addresses stay refused.
    #[must_use]
    pub fn lenient(&self) -> Self {
        Self { is_lenient: true, ..self.clone() }
    }

    /// Exempts every target.
    pub(crate) fn open() -> Self {
        Self { is_open: true, ..Self::default() }
    }

    pub(crate) fn exempts(&self, endpoint: &Endpoint) -> bool {
        let is_entry = |entry: &AllowedHost| {
            entry.host == endpoint.host && entry.port.is_none_or(|port| port == endpoint.port)
        };
        self.is_open || self.allowed.iter().any(is_entry)
    }

    /// Makes the checks that need no resolver, as when a target is configured. [`Self::connect`] may still refuse it.
    ///
    /// # Errors
    /// A refusal.
    pub fn check(&self, endpoint: &Endpoint) -> Result<(), OutboundError> {
        self.check_addresses(endpoint, endpoint.literal_address())
    }

    /// Decides on `endpoint` whose name has resolved to `addresses`. One forbidden address refuses them all.
    pub(crate) fn check_addresses(
        &self,
        endpoint: &Endpoint,
        addresses: impl IntoIterator<Item = IpAddr>,
    ) -> Result<(), OutboundError> {
        if self.exempts(endpoint) {
            return Ok(());
        }
        #[cfg(test)]
        let addresses: Vec<_> = addresses
            .into_iter()
            .filter(|it| !(self.takes_loopback_as_public && it.is_loopback()))
            .collect();
        let private = |it| (self.refuses_private && is_private(it)).then_some("a private");
        let mut judged = addresses.into_iter().filter(|it| !(self.is_lenient && it.is_loopback()));
        match judged.find_map(|it| forbidden_kind(it).or_else(|| private(it))) {
            Some(kind) => Err(OutboundError::ForbiddenAddress(endpoint.clone(), kind)),
            None if endpoint.is_tls || self.is_lenient => Ok(()),
            None => Err(OutboundError::NotEncrypted(endpoint.clone())),
        }
    }

    /// Resolves the name once and connects to a checked address. The caller sets the deadline and starts TLS.
    ///
    /// # Errors
    /// A refusal, or [`OutboundError::Unreachable`].
    #[runtime::boxed]
    pub async fn connect(
        &self,
        endpoint: &Endpoint,
        clock: &dyn Clock,
    ) -> Result<TcpStream, OutboundError> {
        let connected = connect_tcp(self.resolve(endpoint).await?.as_slice(), clock).await;
        connected.map_err(|error| OutboundError::Unreachable(endpoint.clone(), error))
    }

    /// The checked addresses of `endpoint`.
    pub(crate) async fn resolve(
        &self,
        endpoint: &Endpoint,
    ) -> Result<Vec<SocketAddr>, OutboundError> {
        self.check(endpoint)?;
        let failed = |error| OutboundError::Unreachable(endpoint.clone(), error);
        let resolved = lookup_host((endpoint.host.as_str(), endpoint.port)).await;
        let addresses: Vec<SocketAddr> = resolved.map_err(failed)?.collect();
        self.check_addresses(endpoint, addresses.iter().map(SocketAddr::ip))?;
        Ok(addresses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TargetUrl;

    fn guard() -> OutboundGuard {
        let listed = ["Hook.example", "127.0.0.1:81", "[0::1]"];
        OutboundGuard::new(listed.map(|text| text.parse().expect(text)).into())
    }

    fn endpoint(url: &str) -> Endpoint {
        url.parse::<TargetUrl>().expect(url).endpoint().clone()
    }

    #[test]
    fn only_listed_targets_may_be_local_or_plain() {
        for url in
            ["https://idp.example", "http://hook.example:9", "http://127.0.0.1:81", "http://[::1]"]
        {
            assert!(guard().check(&endpoint(url)).is_ok(), "{url}");
        }
        for (url, reason) in [
            ("http://idp.example", "without TLS"),
            ("http://hook.example.test", "without TLS"),
            ("https://127.0.0.1:82", "a loopback address"),
            ("https://localhost:81", "a loopback address"),
            ("https://a.LOCALHOST.", "a loopback address"),
            ("https://[fe80::1]", "a link-local address"),
        ] {
            let error = guard().check(&endpoint(url)).expect_err(url);
            assert!(error.is_refusal() && error.to_string().contains(reason), "{error}");
        }
    }

    #[test]
    fn tenants_reach_private_networks_only_by_the_list() {
        let guard = OutboundGuard::new(vec!["10.0.0.7".parse().unwrap()]);
        let check =
            |guard: &OutboundGuard, host| guard.check(&Endpoint::parse(host, 443, true).unwrap());
        for host in [
            "10.0.0.8",
            "172.31.0.1",
            "192.168.1.1",
            "100.64.0.1",
            "[fd12::1]",
            "[::ffff:10.0.0.8]",
        ] {
            assert!(check(&guard, host).is_ok(), "{host}");
            assert!(check(&guard.public_only(), host).is_err_and(|it| it.is_refusal()), "{host}");
        }
        for host in ["10.0.0.7", "172.32.0.1", "[2001:db8::1]"] {
            assert!(check(&guard.public_only(), host).is_ok(), "{host}");
        }
    }

    #[test]
    fn one_forbidden_address_refuses_a_name() {
        let (public, local) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([127, 0, 0, 1]));
        let check = |url, addresses: &[IpAddr]| {
            guard().check_addresses(&endpoint(url), addresses.iter().copied()).is_ok()
        };
        assert!(check("https://idp.example", &[public]));
        assert!(!check("https://idp.example:81", &[public, local]));
        assert!(check("https://hook.example", &[public, local]));
    }
}
