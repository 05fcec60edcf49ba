//! TLS between nodes, and between a node and a host that wants to become one.
//!
//! Nodes show each other their certificates. A host that joins has none: it asks for a name that is no node's, and is led
//! to where joining is all that there is. It knows the authority by its fingerprint alone.
//!
//! Between nodes the library verifies all but the dates, and the [`Roster`] judges those.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use runtime::Clock;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    ResolvesClientCert, Resumption, WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor,
};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::time_provider::TimeProvider;
use rustls::version::TLS13;
use rustls::{
    CertificateError, CipherSuite, ClientConfig, ConfigBuilder, DigitallySignedStruct,
    DistinguishedName, Error, RootCertStore, ServerConfig, SignatureScheme, WantsVerifier,
};
use types::NodeId;

use crate::fingerprint::Fingerprint;
use crate::identity::{Identity, IdentityError, Validity, node_of, unusable};
use crate::roster::{Members, PeerCertificate, Roster};

/// The name that a host asks for which wants to join. No node has it.
pub(crate) const JOIN_NAME: &str = "join.undercroft";

/// One TLS configuration for each direction, TLS 1.3 only. Each side shows its certificate and takes none but those of
/// this cluster.
#[derive(Clone)]
pub struct Tls {
    node: NodeId,
    roots: Arc<RootCertStore>,
    own: Arc<Own>,
    validity: Arc<RwLock<Validity>>,
    pub(crate) roster: Arc<Roster>,
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
    /// For hosts that join, who show no certificate.
    pub(crate) joining: Arc<ServerConfig>,
}

impl Tls {
    pub(crate) fn new(identity: &Identity, clock: Arc<dyn Clock>) -> Result<Self, IdentityError> {
        let roots = Arc::new(identity.roots()?);
        let own = Arc::new(Own(RwLock::new(Arc::new(identity.certified_key()?))));
        let provider = provider();
        let roster = Arc::new(Roster::new(clock.clone(), identity.validity()));
        let time = Arc::new(ByClock(clock));
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let verifier = Arc::new(CallingNode(verifier.build().map_err(unusable)?));
        let builder = || {
            let builder = ServerConfig::builder_with_details(provider.clone(), time.clone());
            builder.with_protocol_versions(&[&TLS13]).map_err(unusable)
        };
        let server = builder()?.with_client_cert_verifier(verifier);
        let mut server = unresumed(server.with_cert_resolver(own.clone()));
        // A node of version 0.3 asks for AES-256 first.
        server.ignore_client_order = true;
        let joining = builder()?.with_no_client_auth();
        let joining = unresumed(joining.with_cert_resolver(own.clone()));
        let library = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone());
        let library = library.build().map_err(unusable)?;
        let verifier = Arc::new(CalledNode { library, roster: roster.clone() });
        let client =
            client(&provider, time)?.dangerous().with_custom_certificate_verifier(verifier);
        let mut client = client.with_client_cert_resolver(own.clone());
        client.resumption = Resumption::disabled();
        let (server, client, joining) = (Arc::new(server), Arc::new(client), Arc::new(joining));
        let validity = Arc::new(RwLock::new(identity.validity()));
        Ok(Self { node: identity.node(), roots, own, validity, roster, server, client, joining })
    }

    /// Shows the certificate of `identity` from the next connection on, for all clones; those that live go on. It must be
    /// the same node's, by the same authority.
    pub fn renew(&self, identity: &Identity) -> Result<(), IdentityError> {
        if identity.node() != self.node {
            return Err(IdentityError::OtherNode(identity.node()));
        }
        if identity.roots()?.roots != self.roots.roots {
            return Err(IdentityError::OtherCluster);
        }
        let renewed = Arc::new(identity.certified_key()?);
        *self.own.0.write() = renewed;
        *self.validity.write() = identity.validity();
        Ok(())
    }

    /// The dates of the certificate that this node shows.
    pub fn validity(&self) -> Validity {
        *self.validity.read()
    }

    /// From now on the newest certificates of these nodes count outside their dates too, for all clones.
    pub fn set_members(&self, members: Members) {
        self.roster.replace(members);
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("node", &self.node).finish_non_exhaustive()
    }
}

/// What a host without a certificate speaks with nodes of the cluster whose authority has this fingerprint. Without a
/// fingerprint it accepts any certificate.
pub(crate) fn joiner(
    authority: Option<Fingerprint>,
    clock: Arc<dyn Clock>,
) -> Result<ClientConfig, IdentityError> {
    let provider = provider();
    let builder = client(&provider, Arc::new(ByClock(clock)))?;
    let verifier = Arc::new(AnyNode { authority, provider });
    let mut config =
        builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Prefers AES-128, which takes 10 rounds instead of 14 and is as strong as the certificates' P-256. Passed by hand: a
/// default for the whole process would be global state.
fn provider() -> Arc<CryptoProvider> {
    let mut provider = aws_lc_rs::default_provider();
    provider.cipher_suites.sort_by_key(|it| it.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}

fn client(
    provider: &Arc<CryptoProvider>,
    time: Arc<ByClock>,
) -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, IdentityError> {
    let builder = ClientConfig::builder_with_details(provider.clone(), time);
    builder.with_protocol_versions(&[&TLS13]).map_err(unusable)
}

/// Connections last, and a resumed one would not be judged again.
fn unresumed(mut config: ServerConfig) -> ServerConfig {
    config.send_tls13_tickets = 0;
    config
}

/// What this node shows now.
#[derive(Debug)]
struct Own(RwLock<Arc<CertifiedKey>>);

impl ResolvesServerCert for Own {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.read().clone())
    }
}

impl ResolvesClientCert for Own {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.read().clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Verifies a node that calls, but for the dates: the listener judges those, so that the caller learns why it is refused.
#[derive(Debug)]
struct CallingNode(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for CallingNode {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let peer = PeerCertificate::parse(own).ok_or(CertificateError::BadEncoding)?;
        self.0.verify_client_cert(own, others, peer.validity.valid_time())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

/// Verifies a node that is called.
struct CalledNode {
    library: Arc<WebPkiServerVerifier>,
    roster: Arc<Roster>,
}

impl fmt::Debug for CalledNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CalledNode")
    }
}

impl ServerCertVerifier for CalledNode {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let peer = PeerCertificate::parse(own).ok_or(CertificateError::BadEncoding)?;
        let at = peer.validity.valid_time();
        let verified = self.library.verify_server_cert(own, others, name, ocsp, at)?;
        self.roster.judge(peer).map_err(|outdated| Error::General(outdated.to_string()))?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.library.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.library.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.library.supported_verify_schemes()
    }
}

/// Whoever joins by a wrong fingerprint hears it.
const ANOTHER_CLUSTER: &str = "the fingerprint is of another cluster than the node";

/// Believes every node whose certificate was issued by the authority with this fingerprint; without one, every server.
#[derive(Debug)]
struct AnyNode {
    authority: Option<Fingerprint>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for AnyNode {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(expected) = self.authority else { return Ok(ServerCertVerified::assertion()) };
        let authority = others.iter().find(|other| Fingerprint::of(other) == expected);
        let authority = authority.ok_or_else(|| Error::General(ANOTHER_CLUSTER.to_owned()))?;
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        let parsed = ParsedCertificate::try_from(own)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], now, algorithms)?;
        node_of(own).ok_or(CertificateError::BadEncoding)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// rustls asks for the time where we cannot hand it over.
struct ByClock(Arc<dyn Clock>);

impl TimeProvider for ByClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.0.now().0)))
    }
}

impl fmt::Debug for ByClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ByClock")
    }
}
