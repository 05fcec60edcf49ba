//! Who a node is to the others: the cluster's certificate authority, and the certificates that it issues.
//!
//! A certificate bears one DNS name, made from the [`NodeId`]. Whoever connects to a node asks for exactly that
//! name, so a node cannot pass for another one; the name is never looked up anywhere. A node makes its own key, which
//! never leaves it, and asks for a certificate. Not here: how it proves that it may have one.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use runtime::Clock;
use rustls::RootCertStore;
use rustls::crypto::aws_lc_rs;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use types::{NodeId, UnixMillis};
use webpki::{EndEntityCert, KeyUsage};
use zeroize::Zeroizing;

use crate::fingerprint::Fingerprint;
use crate::tls::Tls;

/// What stands behind a node's id in its name.
const DOMAIN: &str = ".node.undercroft";
/// A certificate is valid from so long before it was issued: clocks of nodes differ.
const BACKDATED: Duration = Duration::from_secs(3600);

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

/// The cluster's certificate authority: who has it decides who is a node.
pub struct Authority {
    params: CertificateParams,
    certificate: String,
    key: Zeroizing<KeyPair>,
}

impl Authority {
    /// Makes the authority of a new cluster.
    pub fn create(cluster: &str) -> Result<Self, IdentityError> {
        let key = Zeroizing::new(KeyPair::generate().map_err(issue)?);
        let params = authority(cluster);
        let certificate = params.self_signed(&*key).map_err(issue)?.pem();
        Ok(Self { params, certificate, key })
    }

    /// Certificate and private key, to be kept as a secret.
    pub fn to_pem(&self) -> Zeroizing<String> {
        let key = Zeroizing::new(self.key.serialize_pem());
        join(&[&self.certificate, &key])
    }

    /// What [`Authority::to_pem`] gave.
    pub fn from_pem(cluster: &str, pem: &str) -> Result<Self, IdentityError> {
        let malformed = |_| IdentityError::Malformed("the authority's private key");
        let key = private_key(pem)?;
        let key = Zeroizing::new(KeyPair::try_from(key.secret_der()).map_err(malformed)?);
        let params = authority(cluster);
        let ours = params.self_signed(&*key).map_err(issue)?;
        let stored = certificates(pem)?;
        let [stored] = stored.as_slice() else {
            return Err(IdentityError::Malformed("the authority's certificate"));
        };
        // Name and public key are all that counts of an authority; two signatures differ.
        let anchor = |der| webpki::anchor_from_trusted_cert(der).map_err(unusable);
        if anchor(stored)? != anchor(ours.der())? {
            return Err(IdentityError::OtherCluster);
        }
        // As it was stored, for it is known by its fingerprint.
        let certificate = certificate_text(pem).ok_or(IdentityError::Malformed("a certificate"))?;
        Ok(Self { params, certificate, key })
    }

    /// What hosts know the cluster by before they belong to it.
    pub fn fingerprint(&self) -> Result<Fingerprint, IdentityError> {
        let certificates = certificates(&self.certificate)?;
        let own = certificates.first();
        let own = own.ok_or(IdentityError::Malformed("the authority's certificate"))?;
        Ok(Fingerprint::of(own))
    }

    /// A certificate for `node` with a new key, valid for `lifetime` from `now` on.
    pub fn issue(
        &self,
        node: NodeId,
        lifetime: Duration,
        now: UnixMillis,
    ) -> Result<Identity, IdentityError> {
        let (key, request) = Identity::request()?;
        key.complete(&self.sign(&request, node, lifetime, now)?)
    }

    /// A certificate for the key that made `request` ([`Identity::request`]), valid for `lifetime` from `now` on, with the
    /// authority's own behind it. Whose it is, `node` says and not the request.
    pub fn sign(
        &self,
        request: &str,
        node: NodeId,
        lifetime: Duration,
        now: UnixMillis,
    ) -> Result<String, IdentityError> {
        let request = CertificateSigningRequestParams::from_pem(request);
        let request = request.map_err(|_| IdentityError::Request)?;
        let issuer = Issuer::from_params(&self.params, &*self.key);
        let certificate = node_params(node, lifetime, now)?.signed_by(&request.public_key, &issuer);
        Ok(certificate.map_err(issue)?.pem() + &self.certificate)
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").field("name", &self.params.distinguished_name).finish()
    }
}

/// All but the key follows from the cluster's id. The certificate never ends: what is trusted is the key, and that is
/// replaced by hand.
fn authority(cluster: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, format!("undercroft {cluster}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn node_params(
    node: NodeId,
    lifetime: Duration,
    now: UnixMillis,
) -> Result<CertificateParams, IdentityError> {
    let mut params = CertificateParams::new([name_of(node)]).map_err(issue)?;
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(now.0);
    // A clock without a battery starts in 1970, and no earlier date can be read back.
    let earliest = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(1);
    params.not_before = (now - BACKDATED).max(earliest);
    params.not_after = now + lifetime;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name_of(node));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(params)
}

/// A private key whose certificate is still to come.
pub struct PendingKey(Zeroizing<String>);

impl PendingKey {
    /// With what [`Authority::sign`] gave for its request.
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
    pem: Zeroizing<String>,
}

impl Identity {
    /// Makes a private key, and the request for its certificate that [`Authority::sign`] answers.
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

    /// Certificates and private key, to be kept as a secret.
    pub fn to_pem(&self) -> Zeroizing<String> {
        self.pem.clone()
    }

    /// What [`Identity::to_pem`] gave.
    pub fn from_pem(pem: &str) -> Result<Self, IdentityError> {
        let certificates = certificates(pem)?;
        let [own, authority] = certificates.as_slice() else {
            return Err(IdentityError::Malformed("a node's and its authority's certificate"));
        };
        let node = node_of(own).ok_or(IdentityError::Malformed("the node's name"))?;
        let validity = Validity::of(own)?;
        check_issuer(own, authority, validity)?;
        let identity = Self { node, validity, pem: Zeroizing::new(pem.to_owned()) };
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

    /// Whom this node believes.
    pub(crate) fn roots(&self) -> Result<RootCertStore, IdentityError> {
        let authority = certificates(&self.pem)?.pop();
        let authority = authority.ok_or(IdentityError::Malformed("the authority's certificate"))?;
        let mut roots = RootCertStore::empty();
        roots.add(authority).map_err(unusable)?;
        Ok(roots)
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("node", &self.node).finish_non_exhaustive()
    }
}

/// The name that a node's certificate bears.
fn name_of(node: NodeId) -> String {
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
fn check_issuer(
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

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, IdentityError> {
    let parsed: Result<_, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    parsed.map_err(|_| IdentityError::Malformed("a certificate"))
}

/// The first certificate of `pem` and nothing else: it is shown to others, and a key stands beside it.
fn certificate_text(pem: &str) -> Option<String> {
    const END: &str = "-----END CERTIFICATE-----";
    let (_, from) = pem.split_at(pem.find("-----BEGIN CERTIFICATE-----")?);
    let (certificate, _) = from.split_at(from.find(END)? + END.len());
    Some(format!("{certificate}\n"))
}

fn private_key(pem: &str) -> Result<Zeroizing<PrivateKeyDer<'static>>, IdentityError> {
    PrivateKeyDer::from_pem_slice(pem.as_bytes())
        .map(Zeroizing::new)
        .map_err(|_| IdentityError::Malformed("a private key"))
}

/// With room for all, so that no piece of a key is left behind where the text has grown.
fn join(parts: &[&str]) -> Zeroizing<String> {
    let mut all = Zeroizing::new(String::with_capacity(parts.iter().map(|p| p.len()).sum()));
    parts.iter().for_each(|part| all.push_str(part));
    all
}

fn issue(error: rcgen::Error) -> IdentityError {
    IdentityError::Issue(error.to_string())
}

pub(crate) fn unusable(error: impl fmt::Display) -> IdentityError {
    IdentityError::Unusable(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);
    const NOW: UnixMillis = UnixMillis(1_767_225_600_000);

    #[test]
    fn what_is_stored_comes_back() {
        let authority = Authority::create("c1").expect("made");
        let stored = authority.to_pem();
        let loaded = Authority::from_pem("c1", &stored).expect("loaded");
        let other = Authority::from_pem("c2", &stored).expect_err("refused");
        assert_eq!(other, IdentityError::OtherCluster);
        let identity = loaded.issue(NodeId::new(0x1f), DAY, NOW).expect("issued");
        let read = Identity::from_pem(&identity.to_pem()).expect("read");
        assert_eq!(read.node(), NodeId::new(0x1f));
        assert!(read.tls(Arc::new(runtime::SimClock::default())).is_ok());
        assert_eq!(loaded.fingerprint(), authority.fingerprint());
        let again = Authority::from_pem("c1", &loaded.to_pem()).expect("loaded");
        assert_eq!(again.fingerprint(), authority.fingerprint());
        let (certificate, key) = stored.split_at(authority.certificate.len());
        let turned = format!("{key}{certificate}");
        let turned = Authority::from_pem("c1", &turned).expect("loaded");
        assert_eq!(turned.certificate, authority.certificate, "and no key with it");
        for pem in ["", "-----BEGIN CERTIFICATE-----", authority.to_pem().as_str()] {
            assert!(matches!(Identity::from_pem(pem), Err(IdentityError::Malformed(_))), "{pem}");
        }
    }

    #[test]
    fn a_clock_that_starts_in_1970_makes_a_usable_certificate() {
        let authority = Authority::create("c1").expect("made");
        let now = UnixMillis(30_000);
        let identity = authority.issue(NodeId::new(7), DAY, now).expect("issued");
        assert!(identity.validity().contains(now));
    }

    #[test]
    fn a_certificate_names_one_node() {
        let authority = Authority::create("c1").expect("made");
        let identity = authority.issue(NodeId::new(7), DAY, NOW).expect("issued");
        let chain = certificates(&identity.to_pem()).expect("certificates");
        let nodes: Vec<_> = chain.iter().map(node_of).collect();
        assert_eq!(nodes, [Some(NodeId::new(7)), None], "an authority is no node");
    }

    #[test]
    fn a_key_gets_the_certificate_that_was_made_for_it() {
        let authority = Authority::create("c1").expect("made");
        let (key, request) = Identity::request().expect("made");
        assert!(!request.contains("PRIVATE"));
        let node = NodeId::new(7);
        let signed = authority.sign(&request, node, DAY, NOW).expect("signed");
        assert!(!signed.contains("PRIVATE"));
        let identity = key.complete(&signed).expect("whole");
        assert_eq!(identity.node(), node);
        assert_eq!(identity.validity().renew_at(), UnixMillis(NOW.0 + 16 * 3600 * 1000));

        let (other, _) = Identity::request().expect("made");
        assert!(matches!(other.complete(&signed), Err(IdentityError::Unusable(_))));
        let (key, request) = Identity::request().expect("made");
        let elsewhere = Authority::create("c1").expect("made");
        let signed = authority.sign(&request, node, DAY, NOW).expect("signed");
        let own = signed.split_inclusive("-----END CERTIFICATE-----\n").next().expect("one");
        let mixed = own.to_owned() + &elsewhere.certificate;
        assert!(matches!(key.complete(&mixed), Err(IdentityError::Unusable(_))));
        let tampered = request.replacen("MI", "MJ", 1);
        for wrong in ["", &signed, &tampered] {
            assert_eq!(authority.sign(wrong, node, DAY, NOW), Err(IdentityError::Request));
        }
    }

    #[test]
    fn debug_shows_no_key() {
        let authority = Authority::create("c1").expect("made");
        let identity = authority.issue(NodeId::new(7), DAY, NOW).expect("issued");
        let tls = identity.tls(Arc::new(runtime::SimClock::default())).expect("usable");
        assert_eq!(format!("{identity:?}"), "Identity { node: NodeId(0000000000000007), .. }");
        assert_eq!(format!("{tls:?}"), "Tls { node: NodeId(0000000000000007), .. }");
        assert!(!format!("{authority:?}").contains("PRIVATE"));
        assert_eq!(format!("{:?}", Identity::request().expect("made").0), "PendingKey");
    }
}
