//! Proves control of a domain to the CA: with a special certificate (TLS-ALPN-01), or with a token over plain HTTP (HTTP-01).

use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use instant_acme::{ChallengeType, KeyAuthorization};
use parking_lot::RwLock;
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use runtime::Clock;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;
use tokio::task::JoinSet;

use crate::listener::{HYPER_MAX_HEADERS, Limits, Listener, serve};
use crate::tls::TlsError;
use crate::tls::resolver::Resolver;

const TOKEN_PATH: &str = "/.well-known/acme-challenge/";

const LIMITS: Limits = Limits {
    max_connections: 64,
    queues_excess: false,
    max_age: None,
    max_head_bytes: 8 * 1024,
    max_headers: HYPER_MAX_HEADERS,
    header_timeout: Duration::from_secs(5),
    write_idle: Duration::from_secs(5),
    drain: Duration::ZERO,
};

const TOO_MANY: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";

/// Key authorizations by token.
type Tokens = RwLock<BTreeMap<String, Bytes>>;

/// Where the answers to pending challenges are published.
pub(super) enum Challenges {
    TlsAlpn(Arc<Resolver>),
    Http { tokens: Arc<Tokens>, _listener: JoinSet<()> },
}

impl Challenges {
    /// Answers HTTP-01 challenges at `address` until the result is dropped.
    pub(super) async fn http(address: SocketAddr, clock: Arc<dyn Clock>) -> Result<Self, TlsError> {
        let unusable = |error| TlsError::AcmeListen(address, error);
        let listener = Listener::bind(address, None).await.map_err(unusable)?;
        let address = listener.local_addr().map_err(unusable)?;
        tracing::info!(%address, "answering ACME challenges");
        let tokens = Arc::new(Tokens::default());
        let published = tokens.clone();
        let answer = move |request, _| ready(answer(&published, &request));
        let mut task = JoinSet::new();
        task.spawn(serve(listener, LIMITS, clock, TOO_MANY, answer, pending()));
        Ok(Self::Http { tokens, _listener: task })
    }

    pub(super) fn kind(&self) -> ChallengeType {
        match self {
            Self::TlsAlpn(_) => ChallengeType::TlsAlpn01,
            Self::Http { .. } => ChallengeType::Http01,
        }
    }

    pub(super) fn publish(
        &self,
        domain: String,
        token: &str,
        proof: &KeyAuthorization,
    ) -> Result<(), TlsError> {
        match self {
            Self::TlsAlpn(resolver) => {
                let certificate = challenge_certificate(&domain, proof.digest().as_ref())?;
                resolver.challenges.write().insert(domain, Arc::new(certificate));
            }
            Self::Http { tokens, .. } => {
                tokens.write().insert(token.to_owned(), proof.as_str().to_owned().into());
            }
        }
        Ok(())
    }

    pub(super) fn clear(&self) {
        match self {
            Self::TlsAlpn(resolver) => resolver.challenges.write().clear(),
            Self::Http { tokens, .. } => tokens.write().clear(),
        }
    }
}

fn challenge_certificate(domain: &str, digest: &[u8]) -> Result<CertifiedKey, TlsError> {
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::new([domain.to_owned()])?;
    params.custom_extensions.push(CustomExtension::new_acme_identifier(digest));
    let certificate = params.self_signed(&key)?;
    let private = any_supported_type(&PrivatePkcs8KeyDer::from(key.serialize_der()).into())?;
    Ok(CertifiedKey::new(vec![certificate.der().clone()], private))
}

fn answer<B>(tokens: &Tokens, request: &Request<B>) -> Response<Full<Bytes>> {
    let token = request.uri().path().strip_prefix(TOKEN_PATH);
    let token = token.filter(|_| request.method() == Method::GET);
    if let Some(proof) = token.and_then(|token| tokens.read().get(token).cloned()) {
        return Response::new(proof.into());
    }
    let mut response =
        Response::new("This port answers only ACME challenges. Use https://.\n".into());
    *response.status_mut() = StatusCode::NOT_FOUND;
    response
}
