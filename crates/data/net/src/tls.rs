//! TLS between nodes, and between a node and a host that wants to become one.
//!
//! Nodes show each other their certificates. A host that joins has none: it asks for a name that is no node's, and is led
//! to where joining is all that there is. It knows the authority by its fingerprint alone.
//!
//! Between nodes the library verifies that a peer has the key of its certificate, and the [`Roster`] judges the rest.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use runtime::Clock;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    ResolvesClientCert, Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::time_provider::TimeProvider;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, DistinguishedName, Error,
    RootCertStore, ServerConfig, SignatureScheme, WantsVerifier,
};
use tokio::sync::{Semaphore, watch};
use types::NodeId;

use crate::ciphers::FastCipher;
use crate::fingerprint::Fingerprint;
use crate::identity::{Identity, IdentityError, Validity, node_of, unusable};
use crate::peer_line::PeerLines;
use crate::roster::{Members, PeerCertificate, Roster};

/// The name that a host asks for which wants to join. No node has it.
pub(crate) const JOIN_NAME: &str = "join.undercroft";

/// One TLS configuration for each direction, TLS 1.3 only. Each side shows its certificate and takes none but those of
/// this cluster.
#[derive(Clone)]
pub struct Tls {
    node: NodeId,
    own: Arc<Own>,
    validity: Arc<RwLock<Validity>>,
    pub(crate) roster: Arc<Roster>,
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
    /// For [`crate::Service::KeyNotices`]: shows this node's certificate to any server.
    pub(crate) notifying: Arc<ClientConfig>,
    /// For hosts that join, who show no certificate.
    pub(crate) joining: Arc<ServerConfig>,
    /// The direct connections that all links of this node may still make.
    pub(crate) direct_places: Arc<Semaphore>,
    /// Shared by its links and its listener.
    pub(crate) lines: PeerLines,
}

impl Tls {
    pub(crate) fn new(identity: &Identity, clock: Arc<dyn Clock>) -> Result<Self, IdentityError> {
        Self::preferring(FastCipher::here(), identity, clock)
    }

    fn preferring(
        cipher: FastCipher,
        identity: &Identity,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, IdentityError> {
        let own = Arc::new(Own(RwLock::new(Arc::new(identity.certified_key()?))));
        let provider = cipher.provider();
        let roster = Roster::new(clock.clone(), identity.validity(), identity.authority()?);
        let roster = Arc::new(roster);
        let time = Arc::new(ByClock(clock));
        let verifier = Arc::new(PeerNode { roster: roster.clone(), provider: provider.clone() });
        let builder = || {
            let builder = ServerConfig::builder_with_details(provider.clone(), time.clone());
            builder.with_protocol_versions(&[&TLS13]).map_err(unusable)
        };
        let server = builder()?.with_client_cert_verifier(verifier.clone());
        let mut server = unresumed(server.with_cert_resolver(own.clone()));
        // The side without AES instructions decides, whether it calls or answers.
        server.ignore_client_order = cipher == FastCipher::ChaCha20;
        let joining = builder()?.with_no_client_auth();
        let joining = unresumed(joining.with_cert_resolver(own.clone()));
        let calling = |verifier: Arc<dyn ServerCertVerifier>| {
            let builder = client(&provider, time.clone())?.dangerous();
            let builder = builder.with_custom_certificate_verifier(verifier);
            let mut config = builder.with_client_cert_resolver(own.clone());
            config.resumption = Resumption::disabled();
            Ok::<_, IdentityError>(Arc::new(config))
        };
        Ok(Self {
            node: identity.node(),
            validity: Arc::new(RwLock::new(identity.validity())),
            roster,
            server: Arc::new(server),
            client: calling(verifier)?,
            notifying: calling(Arc::new(AnyNode { authority: None, provider: provider.clone() }))?,
            joining: Arc::new(joining),
            direct_places: Arc::new(Semaphore::new(crate::direct::affordable_connections())),
            lines: PeerLines::default(),
            own,
        })
    }

    /// Shows the certificate of `identity` from the next connection on, for all clones; those that live go on. It must be
    /// the same node's. Its authority replaces the former one.
    pub fn renew(&self, identity: &Identity) -> Result<(), IdentityError> {
        if identity.node() != self.node {
            return Err(IdentityError::OtherNode(identity.node()));
        }
        let renewed = Arc::new(identity.certified_key()?);
        self.roster.set_authority(identity.authority()?);
        *self.own.0.write() = renewed;
        *self.validity.write() = identity.validity();
        Ok(())
    }

    /// The members at whose address a server has shown another key than the recorded one, each with that key. The value
    /// changes with each such handshake. The server has not proved that it has the key.
    pub fn wrong_keys(&self) -> watch::Receiver<BTreeMap<NodeId, Fingerprint>> {
        self.roster.wrong_keys.subscribe()
    }

    /// The dates of the certificate that this node shows.
    pub fn validity(&self) -> Validity {
        *self.validity.read()
    }

    /// Judges peers by these members from now on, for all clones.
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
    let provider = FastCipher::here().provider();
    let builder = client(&provider, Arc::new(ByClock(clock)))?;
    let verifier = Arc::new(AnyNode { authority, provider });
    let mut config =
        builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(config)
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

/// Verifies another node, in both directions.
struct PeerNode {
    roster: Arc<Roster>,
    provider: Arc<CryptoProvider>,
}

impl PeerNode {
    fn examine(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
    ) -> Result<PeerCertificate, CertificateError> {
        let chain: Vec<_> = [own].into_iter().chain(others).cloned().collect();
        self.roster.examine(&chain).ok_or(CertificateError::BadEncoding)
    }
}

impl fmt::Debug for PeerNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerNode")
    }
}

impl ClientCertVerifier for PeerNode {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    /// Refuses only strangers. The listener judges each call of the others, so that they learn why they are refused.
    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match self.roster.has_heard_of(&self.examine(own, others)?) {
            true => Ok(ClientCertVerified::assertion()),
            false => Err(CertificateError::UnknownIssuer.into()),
        }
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

impl ServerCertVerifier for PeerNode {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
        let peer = self.examine(own, others)?;
        let key = self.roster.judge_called_key(&peer);
        key.map_err(|unknown| Error::General(unknown.to_string()))?;
        let dates = self.roster.judge_dates(&peer);
        dates.map_err(|outdated| Error::General(outdated.to_string()))?;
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

/// Whoever joins by a wrong fingerprint hears it.
const ANOTHER_CLUSTER: &str = "the fingerprint is of another cluster than the node, or of a replaced authority: make a new token";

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

#[cfg(test)]
mod tests {
    use runtime::SimClock;
    use rustls::CipherSuite;
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;
    use crate::Authority;

    #[tokio::test]
    async fn chacha20_is_chosen_when_either_side_lacks_aes_instructions() {
        use FastCipher::{Aes, AesOfRing, ChaCha20};
        let clock = Arc::new(SimClock::default());
        let authority = Authority::create("c1").unwrap();
        let node = NodeId::new(1);
        let identity = authority.issue(node, Duration::from_secs(86_400), clock.now()).unwrap();
        let tls = |cipher| Tls::preferring(cipher, &identity, clock.clone()).unwrap();
        for (caller, server, expected) in [
            (Aes, Aes, CipherSuite::TLS13_AES_128_GCM_SHA256),
            (Aes, AesOfRing, CipherSuite::TLS13_AES_128_GCM_SHA256),
            (AesOfRing, Aes, CipherSuite::TLS13_AES_128_GCM_SHA256),
            (AesOfRing, ChaCha20, CipherSuite::TLS13_CHACHA20_POLY1305_SHA256),
            (Aes, ChaCha20, CipherSuite::TLS13_CHACHA20_POLY1305_SHA256),
            (ChaCha20, Aes, CipherSuite::TLS13_CHACHA20_POLY1305_SHA256),
        ] {
            let (near, far) = tokio::io::duplex(64 << 10);
            let name = crate::identity::server_name(node).unwrap();
            let (connected, accepted) = tokio::join!(
                TlsConnector::from(tls(caller).client).connect(name, near),
                TlsAcceptor::from(tls(server).server).accept(far),
            );
            accepted.unwrap();
            let suite = connected.unwrap().get_ref().1.negotiated_cipher_suite();
            assert_eq!(suite.map(|it| it.suite()), Some(expected));
        }
    }
}
