//! Who a node is to the others: its key, and the certificate that the cluster's [`Authority`](crate::Authority) has issued for it.
//!
//! A certificate bears one DNS name, made from the [`NodeId`]. Whoever connects to a node asks for exactly that
//! name, so a node cannot pass for another one; the name is never looked up anywhere. A node makes its own key, which
//! never leaves it, and asks for a certificate. Not here: how it proves that it may have one.
//!
//! A node shows its certificate, then the authority's, then the links to former authorities, and last the links to its
//! own former keys (`succession.rs`).

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use runtime::Clock;
use rustls::crypto::aws_lc_rs;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use types::{NodeId, UnixMillis};
use webpki::{EndEntityCert, KeyUsage};
use zeroize::Zeroizing;

use crate::fingerprint::Fingerprint;
use crate::succession::{self, key_of};
use crate::tls::Tls;

/// What stands behind a node's id in its name.
const DOMAIN: &str = ".node.undercroft";
/// A certificate is valid from so long before it was issued: clocks of nodes differ.
pub(crate) const BACKDATED: Duration = Duration::from_secs(3600);

/// Why there is no identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The text is not what was stored: a part is missing, or does not decode.
    #[error("not a stored identity: {0}")]
    Malformed(&'static str),
    /// The authority is another cluster's.
    #[error("the certificate authority belongs to another cluster")]
    OtherCluster,
    /// The certificate is another node's.
    #[error("the certificate belongs to another node: {0}")]
    OtherNode(NodeId),
    /// What should be a request for a certificate does not decode, or its key has not signed it.
    #[error("not a request for a certificate")]
    Request,
    /// The library refused to make a key or a certificate.
    #[error("could not make a certificate: {0}")]
    Issue(String),
    /// The library refused a key or a certificate.
    #[error("the certificate cannot be used: {0}")]
    Unusable(String),
}

/// A private key whose certificate is still to come.
pub struct PendingKey(Zeroizing<String>);

impl PendingKey {
    /// With what [`crate::Authority::sign`] gave for its request.
    pub fn complete(self, certificates: &str) -> Result<Identity, IdentityError> {
        // The key comes first, so that it counts and none that came with the certificates.
        Identity::from_pem(&join(&[&self.0, certificates]))
    }
}

impl fmt::Debug for PendingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PendingKey")
    }
}

/// The dates of a node's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// Its first moment.
    pub begins: UnixMillis,
    /// Its last moment.
    pub ends: UnixMillis,
}

impl Validity {
    /// Reads the dates, and verifies nothing.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Result<Self, IdentityError> {
        let certificate = EndEntityCert::try_from(certificate).map_err(unusable)?;
        let judged = |at: Duration| {
            let at = UnixTime::since_unix_epoch(at);
            let usage = KeyUsage::server_auth();
            certificate.verify_for_usage(&[], &[], &[], at, usage, None, None).map(drop)
        };
        let millis = |time: UnixTime| UnixMillis(time.as_secs().saturating_mul(1000));
        // The library exposes the dates only in its errors, so verify at the earliest and at the latest time.
        match (judged(Duration::ZERO), judged(Duration::MAX)) {
            (
                Err(webpki::Error::CertNotValidYet { not_before, .. }),
                Err(webpki::Error::CertExpired { not_after, .. }),
            ) => Ok(Self { begins: millis(not_before), ends: millis(not_after) }),
            _ => Err(unusable("its dates cannot be read")),
        }
    }

    /// Whether `time` lies within the dates.
    pub fn contains(self, time: UnixMillis) -> bool {
        (self.begins..=self.ends).contains(&time)
    }

    /// When two thirds of the certificate's life are over: time for another one.
    pub fn renew_at(self) -> UnixMillis {
        let issued_s = self.begins.seconds() + BACKDATED.as_secs();
        let life_s = self.ends.seconds().saturating_sub(issued_s);
        UnixMillis((issued_s + life_s / 3 * 2) * 1000)
    }

    /// A time at which a verifier finds no fault with the dates, and so judges all else.
    pub(crate) fn valid_time(self) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_millis(self.begins.0))
    }
}

/// A node's certificate and private key, and the authority's certificate.
#[derive(Clone)]
pub struct Identity {
    node: NodeId,
    validity: Validity,
    key: Fingerprint,
    issuer: Fingerprint,
    pem: Zeroizing<String>,
}

impl Identity {
    /// Makes a private key, and the request for its certificate that [`crate::Authority::sign`] answers.
    pub fn request() -> Result<(PendingKey, String), IdentityError> {
        let key = Zeroizing::new(KeyPair::generate().map_err(issue)?);
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let request = params.serialize_request(&*key).and_then(|request| request.pem());
        Ok((PendingKey(Zeroizing::new(key.serialize_pem())), request.map_err(issue)?))
    }

    /// Whose it is.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The dates of the certificate.
    pub fn validity(&self) -> Validity {
        self.validity
    }

    /// The fingerprint of its public key, by which the cluster knows the node.
    pub fn key(&self) -> Fingerprint {
        self.key
    }

    /// The fingerprint of the authority that has issued the certificate.
    pub fn issuer(&self) -> Fingerprint {
        self.issuer
    }

    /// Certificates and private key, to be kept as a secret.
    pub fn to_pem(&self) -> Zeroizing<String> {
        self.pem.clone()
    }

    /// What [`Identity::to_pem`] gave.
    pub fn from_pem(pem: &str) -> Result<Self, IdentityError> {
        let certificates = certificates(pem)?;
        let [own, authority, ..] = certificates.as_slice() else {
            return Err(IdentityError::Malformed("a node's and its authority's certificate"));
        };
        let node = node_of(own).ok_or(IdentityError::Malformed("the node's name"))?;
        let validity = Validity::of(own)?;
        check_issuer(own, authority, validity)?;
        let key = key_of(own).ok_or(IdentityError::Malformed("the node's key"))?;
        let issuer = Fingerprint::of(authority);
        let identity = Self { node, validity, key, issuer, pem: Zeroizing::new(pem.to_owned()) };
        identity.certified_key()?;
        Ok(identity)
    }

    /// What both transports speak TLS with. Certificates are judged by `clock`.
    pub fn tls(&self, clock: Arc<dyn Clock>) -> Result<Tls, IdentityError> {
        Tls::new(self, clock)
    }

    /// What this node shows, with the authority's certificate behind its own: hosts that join know that one alone.
    pub(crate) fn certified_key(&self) -> Result<CertifiedKey, IdentityError> {
        // Loaded here and not by the builders, which would leave its text behind in memory.
        let secret = private_key(&self.pem)?;
        let key = any_supported_type(&secret).map_err(unusable)?;
        let certified = CertifiedKey::new(certificates(&self.pem)?, key);
        certified.keys_match().map_err(unusable)?;
        Ok(certified)
    }

    /// The certificate of the authority that this node believes.
    pub(crate) fn authority(&self) -> Result<CertificateDer<'static>, IdentityError> {
        let authority = certificates(&self.pem)?.into_iter().nth(1);
        authority.ok_or(IdentityError::Malformed("the authority's certificate"))
    }

    pub(crate) fn key_pair(&self) -> Result<Zeroizing<KeyPair>, IdentityError> {
        key_pair(&self.pem)
    }

    /// The links to its former keys, as PEM, the newest first.
    pub(crate) fn key_links(&self) -> Result<Vec<&str>, IdentityError> {
        let chain = certificates(&self.pem)?;
        let others = chain.len() - succession::key_links(&chain).len();
        Ok(certificate_texts(&self.pem).skip(others).collect())
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("node", &self.node).finish_non_exhaustive()
    }
}

/// The name that a node's certificate bears.
pub(crate) fn name_of(node: NodeId) -> String {
    format!("{node}{DOMAIN}")
}

/// The name to ask a node for.
pub(crate) fn server_name(node: NodeId) -> Result<ServerName<'static>, IdentityError> {
    ServerName::try_from(name_of(node)).map_err(|_| IdentityError::Malformed("the node's name"))
}

/// Whose certificate it is: that of the one node that it names.
pub(crate) fn node_of(certificate: &CertificateDer<'_>) -> Option<NodeId> {
    let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
    let mut names = certificate.valid_dns_names();
    let node = names.next()?.strip_suffix(DOMAIN)?.parse().ok()?;
    names.next().is_none().then_some(node)
}

/// Refuses `own` unless `authority` has issued it.
pub(crate) fn check_issuer(
    own: &CertificateDer<'_>,
    authority: &CertificateDer<'_>,
    validity: Validity,
) -> Result<(), IdentityError> {
    let own = EndEntityCert::try_from(own).map_err(unusable)?;
    let anchors = [webpki::anchor_from_trusted_cert(authority).map_err(unusable)?];
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms.all;
    let at = validity.valid_time();
    let usage = KeyUsage::server_auth();
    let path = own.verify_for_usage(algorithms, &anchors, &[], at, usage, None, None);
    path.map(drop).map_err(unusable)
}

pub(crate) fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, IdentityError> {
    let parsed: Result<_, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    parsed.map_err(|_| IdentityError::Malformed("a certificate"))
}

/// The certificates of `pem` and nothing else, without line ends behind them: they are shown to others, and a key stands
/// with them.
pub(crate) fn certificate_texts(pem: &str) -> impl Iterator<Item = &str> {
    const END: &str = "-----END CERTIFICATE-----";
    let whole = pem.split_inclusive(END).filter(|part| part.ends_with(END));
    whole.filter_map(|part| part.get(part.find("-----BEGIN CERTIFICATE-----")?..))
}

/// The text of a file with these certificates.
pub(crate) fn chain_text<'a>(certificates: impl IntoIterator<Item = &'a str>) -> String {
    certificates.into_iter().map(|text| format!("{}\n", text.trim_end())).collect()
}

pub(crate) fn key_pair(pem: &str) -> Result<Zeroizing<KeyPair>, IdentityError> {
    let key = KeyPair::try_from(private_key(pem)?.secret_der());
    key.map(Zeroizing::new).map_err(|_| IdentityError::Malformed("a private key"))
}

fn private_key(pem: &str) -> Result<Zeroizing<PrivateKeyDer<'static>>, IdentityError> {
    PrivateKeyDer::from_pem_slice(pem.as_bytes())
        .map(Zeroizing::new)
        .map_err(|_| IdentityError::Malformed("a private key"))
}

/// With room for all, so that no piece of a key is left behind where the text has grown.
pub(crate) fn join(parts: &[&str]) -> Zeroizing<String> {
    let mut all = Zeroizing::new(String::with_capacity(parts.iter().map(|p| p.len()).sum()));
    parts.iter().for_each(|part| all.push_str(part));
    all
}

pub(crate) fn issue(error: rcgen::Error) -> IdentityError {
    IdentityError::Issue(error.to_string())
}

pub(crate) fn unusable(error: impl fmt::Display) -> IdentityError {
    IdentityError::Unusable(error.to_string())
}
