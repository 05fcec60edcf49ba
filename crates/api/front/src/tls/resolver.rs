//! Holds the current certificates, and picks one for each handshake by the name that the client asks for (SNI).

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::ValidityPeriod;
use super::certificate::Certificate;

/// The ALPN protocol of a TLS-ALPN-01 validation (RFC 8737).
pub(super) const ACME_PROTOCOL: &[u8] = b"acme-tls/1";

/// Where a certificate comes from, in the order of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// The operator's pair of files with this index.
    Files(usize),
    Acme,
    SelfSigned,
}

#[derive(Debug, Default)]
pub(super) struct Resolver {
    certificates: RwLock<BTreeMap<Source, Certificate>>,
    /// The answers to pending TLS-ALPN-01 challenges, by domain.
    pub(super) challenges: RwLock<BTreeMap<String, Arc<CertifiedKey>>>,
    /// Shown while there is no certificate: see [`super::Tls::use_stand_in`].
    pub(super) stand_in: RwLock<Option<Arc<CertifiedKey>>>,
}

/// A live view of the certificates that the listeners show.
#[derive(Clone, Debug, Default)]
pub struct ServedCertificates(pub(super) Arc<Resolver>);

/// One certificate of the listeners.
#[derive(Clone, Debug)]
pub struct ServedCertificate {
    /// The file of its chain.
    pub file: PathBuf,
    /// The name of the worker that renews it; `None` if the operator does.
    pub renewed_by: Option<&'static str>,
    /// Its time.
    pub validity: ValidityPeriod,
    /// Its DNS names, wildcards and IP addresses.
    pub names: Vec<String>,
}

impl ServedCertificates {
    /// The current certificates, in the order of preference.
    pub fn list(&self) -> Vec<ServedCertificate> {
        let describe = |(source, certificate): (&Source, &Certificate)| ServedCertificate {
            file: certificate.file.clone(),
            renewed_by: match source {
                Source::Files(_) => None,
                Source::Acme => Some("tls-acme"),
                Source::SelfSigned => Some("tls-self-signed"),
            },
            validity: certificate.validity,
            names: certificate.names.clone(),
        };
        self.0.certificates.read().iter().map(describe).collect()
    }
}

impl Resolver {
    pub(super) fn get(&self, source: Source) -> Option<Certificate> {
        self.certificates.read().get(&source).cloned()
    }

    pub(super) fn set(&self, source: Source, certificate: Certificate) {
        self.certificates.write().insert(source, certificate);
    }

    /// An exact name goes before a wildcard, and both go before the self-signed certificate. A client that sends no name, or an
    /// unknown one, gets the first certificate.
    pub(super) fn select(&self, name: Option<&str>) -> Option<Arc<CertifiedKey>> {
        let all = self.certificates.read();
        let by_name = name.and_then(|name| {
            let issued = || all.range(..Source::SelfSigned).map(|(_, certificate)| certificate);
            let self_signed = all.get(&Source::SelfSigned);
            issued()
                .find(|certificate| certificate.lists(name))
                .or_else(|| issued().find(|certificate| certificate.has_wildcard_for(name)))
                .or(self_signed.filter(|own| own.lists(name) || own.has_wildcard_for(name)))
        });
        let selected = by_name.or(all.values().next()).map(|certificate| certificate.key.clone());
        selected.or_else(|| self.stand_in.read().clone())
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // A validation offers this protocol and no other.
        if hello.alpn().is_some_and(|offered| offered.eq([ACME_PROTOCOL])) {
            return self.challenges.read().get(hello.server_name()?).cloned();
        }
        self.select(hello.server_name())
    }
}
