//! A chain with its private key, parsed from PEM, and what its first certificate says about names and lifetime.

use std::net::IpAddr;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use outbound::saved::strict_pem;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use types::UnixMillis;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;

use super::{TlsError, ValidityPeriod};

/// The contents of a PEM file, and its path for messages.
#[derive(Clone, Copy)]
pub(super) struct Pem<'a> {
    pub(super) path: &'a Path,
    pub(super) bytes: &'a [u8],
}

impl Pem<'_> {
    fn text(&self) -> Result<impl Deref<Target = Vec<u8>>, TlsError> {
        let text = strict_pem(self.bytes);
        // Every DER structure that holds a key or a certificate is a sequence.
        if text.is_empty() && self.bytes.first() == Some(&0x30) {
            return Err(TlsError::Binary(self.path.to_owned()));
        }
        Ok(text)
    }
}

/// A certificate that handshakes can use: its key is known to match.
#[derive(Clone, Debug)]
pub(super) struct Certificate {
    pub(super) key: Arc<CertifiedKey>,
    /// DNS names in lower case, wildcards, and IP addresses.
    pub(super) names: Vec<String>,
    pub(super) file: PathBuf,
    pub(super) validity: ValidityPeriod,
}

impl Certificate {
    /// `chain` and `key` may be the same file.
    pub(super) fn parse(chain: Pem<'_>, key: Pem<'_>) -> Result<Self, TlsError> {
        let no_certificate = || TlsError::Certificate(chain.path.to_owned());
        let certificates: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(&chain.text()?).collect();
        let certificates = certificates.map_err(|_| no_certificate())?;
        let leaf = certificates.first().ok_or_else(no_certificate)?.clone();
        let (_, leaf) = x509_parser::parse_x509_certificate(&leaf).map_err(|_| no_certificate())?;
        let private = PrivateKeyDer::from_pem_slice(&key.text()?).ok();
        let private = private.and_then(|private| any_supported_type(&private).ok());
        let private = private.ok_or_else(|| TlsError::Key(key.path.to_owned()))?;
        let validity = validity(&leaf, &certificates);
        let certified = CertifiedKey::new(certificates, private);
        certified.keys_match().map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                TlsError::Mismatch { certificate: chain.path.to_owned(), key: key.path.to_owned() }
            }
            _ => no_certificate(),
        })?;
        let names = leaf.subject_alternative_name().map_err(|_| no_certificate())?;
        let names = names.iter().flat_map(|extension| &extension.value.general_names);
        Ok(Self {
            key: Arc::new(certified),
            names: names.filter_map(name_text).collect(),
            file: chain.path.to_owned(),
            validity,
        })
    }

    /// Parses a file that holds both key and chain.
    pub(super) fn parse_bundle(path: &Path, bytes: &[u8]) -> Result<Self, TlsError> {
        let bundle = Pem { path, bytes };
        Self::parse(bundle, bundle)
    }

    /// Whether the certificate lists exactly this name.
    pub(super) fn lists(&self, name: &str) -> bool {
        self.names.iter().any(|listed| listed.eq_ignore_ascii_case(name))
    }

    /// Whether a wildcard covers `name`. A wildcard stands for exactly one label.
    pub(super) fn has_wildcard_for(&self, name: &str) -> bool {
        let Some((_, parent)) = name.split_once('.') else { return false };
        let mut parents = self.names.iter().filter_map(|listed| listed.strip_prefix("*."));
        parents.any(|listed| listed.eq_ignore_ascii_case(parent))
    }

    pub(super) fn lifetime(&self) -> Duration {
        self.validity.length()
    }

    /// The time from `now` until two thirds of the lifetime have passed; zero afterwards.
    pub(super) fn until_renewal(&self, now: UnixMillis) -> Duration {
        let remaining = Duration::from_millis(self.validity.not_after.0.saturating_sub(now.0));
        remaining.saturating_sub(self.lifetime() / 3)
    }

    pub(super) fn is_valid_at(&self, now: UnixMillis) -> bool {
        (self.validity.not_before..=self.validity.not_after).contains(&now)
    }
}

/// A certificate ends with its issuer at the latest. The rest of the chain does not count: clients may have another
/// path to a root.
fn validity(leaf: &X509Certificate<'_>, chain: &[CertificateDer<'_>]) -> ValidityPeriod {
    let chain = chain.iter().filter_map(|der| x509_parser::parse_x509_certificate(der).ok());
    let issuers = chain.filter(|(_, it)| it.subject().as_raw() == leaf.issuer().as_raw());
    let issuer_end = issuers.map(|(_, it)| unix_millis(it.validity().not_after)).max();
    let own_end = unix_millis(leaf.validity().not_after);
    ValidityPeriod {
        not_before: unix_millis(leaf.validity().not_before),
        not_after: issuer_end.map_or(own_end, |end| end.min(own_end)),
    }
}

fn name_text(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(octets) => {
            let v4 = <[u8; 4]>::try_from(*octets).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*octets).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}

fn unix_millis(time: ASN1Time) -> UnixMillis {
    UnixMillis(u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1000))
}
