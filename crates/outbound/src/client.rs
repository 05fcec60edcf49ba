//! The guarded client and its settings.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, HOST, USER_AGENT};
use http::{HeaderMap, Method, Request};
use runtime::disk::Disk;
use runtime::{Clock, timeout};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::wire::{TlsClient, exchange};
use crate::{
    AllowedHost, Endpoint, HttpReply, OutboundError, OutboundGuard, TargetUrl, TrustedRoots,
};

/// The system's bundle of authorities on Debian and Alpine, on Red Hat, and on SUSE.
const SYSTEM_ROOTS: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

/// The flags for outbound connections.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct OutboundOptions {
    /// OIDC, LDAP and webhook targets that may have a loopback or link-local address, or lack TLS. Repeatable, or with commas.
    #[arg(
        long = "allow-outbound",
        id = "allow_outbound",
        value_name = "HOST[:PORT]",
        env = "UNDERCROFT_ALLOW_OUTBOUND",
        value_delimiter = ','
    )]
    pub allowed: Vec<AllowedHost>,

    /// PEM file with certificate authorities for OIDC, LDAP and webhook targets, in addition to the system's.
    #[arg(
        long = "outbound-ca-file",
        id = "outbound_ca_file",
        value_name = "FILE",
        env = "UNDERCROFT_OUTBOUND_CA_FILE"
    )]
    pub ca_file: Option<PathBuf>,
}

/// The bounds of one call.
#[derive(Clone, Copy, Debug)]
pub struct CallLimits {
    /// The time from the resolution of the name to the reply's last byte.
    pub deadline: Duration,
    /// The largest body of a reply.
    pub reply_max_bytes: usize,
}

/// A connection, with or without TLS.
pub trait OutboundStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> OutboundStream for T {}

/// Calls guarded targets, each time on a new connection.
#[derive(Clone)]
pub struct OutboundClient {
    guard: Arc<OutboundGuard>,
    tls: TlsClient,
    clock: Arc<dyn Clock>,
}

impl OutboundClient {
    /// Reads the trusted certificates. Contacts no server.
    ///
    /// # Errors
    /// When the operator's file of certificates cannot be used.
    pub fn new(
        options: &OutboundOptions,
        disk: &dyn Disk,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        let mut roots = TrustedRoots::empty();
        // A system without a bundle trusts the operator's file alone.
        let _ = SYSTEM_ROOTS.iter().any(|path| roots.add_file(disk, Path::new(path)).is_ok());
        if let Some(path) = &options.ca_file {
            roots.add_file(disk, path).map_err(|error| {
                io::Error::other(format!("`outbound-ca-file` cannot be used: {error}"))
            })?;
        }
        let guard = Arc::new(OutboundGuard::new(options.allowed.clone()));
        Ok(Self { guard, tls: roots.into_client()?, clock })
    }

    /// The guard alone.
    pub fn guard(&self) -> &OutboundGuard {
        &self.guard
    }

    /// Connects through the guard, with TLS if `endpoint` asks for it. The caller sets the deadline.
    ///
    /// # Errors
    /// A refusal, or [`OutboundError::Failed`].
    pub async fn connect(
        &self,
        endpoint: &Endpoint,
    ) -> Result<Box<dyn OutboundStream>, OutboundError> {
        let stream = self.guard.connect(endpoint, &*self.clock).await?;
        if endpoint.is_tls { self.start_tls(endpoint, stream).await } else { Ok(Box::new(stream)) }
    }

    /// Starts TLS on a connection of the guard, as after LDAP's StartTLS.
    ///
    /// # Errors
    /// [`OutboundError::Failed`].
    pub async fn start_tls(
        &self,
        endpoint: &Endpoint,
        stream: TcpStream,
    ) -> Result<Box<dyn OutboundStream>, OutboundError> {
        let started = self.tls.start(&endpoint.host, stream).await;
        started.map_err(|error| OutboundError::Failed(endpoint.clone(), error))
    }

    /// Sends a GET. A redirect is a reply like any other.
    ///
    /// # Errors
    /// [`OutboundError`].
    pub async fn get(
        &self,
        url: &TargetUrl,
        limits: CallLimits,
    ) -> Result<HttpReply, OutboundError> {
        self.call(Method::GET, url, HeaderMap::new(), Bytes::new(), limits).await
    }

    /// Sends a POST with `headers` and `body`.
    ///
    /// # Errors
    /// [`OutboundError`].
    pub async fn post(
        &self,
        url: &TargetUrl,
        headers: HeaderMap,
        body: Bytes,
        limits: CallLimits,
    ) -> Result<HttpReply, OutboundError> {
        self.call(Method::POST, url, headers, body, limits).await
    }

    async fn call(
        &self,
        method: Method,
        url: &TargetUrl,
        headers: HeaderMap,
        body: Bytes,
        limits: CallLimits,
    ) -> Result<HttpReply, OutboundError> {
        let endpoint = url.endpoint();
        let failed = |error: io::Error| OutboundError::Failed(endpoint.clone(), error);
        let request = Request::builder().method(method).uri(url.path());
        let request = request.header(HOST, url.authority()).header(USER_AGENT, "undercroft");
        let request = request.header(ACCEPT, "*/*").body(body);
        let mut request = request.map_err(|error| failed(io::Error::other(error)))?;
        request.headers_mut().extend(headers);
        let work = Box::pin(async {
            let stream = self.connect(endpoint).await?;
            exchange(stream, request, limits.reply_max_bytes).await.map_err(failed)
        });
        let done = timeout(&*self.clock, limits.deadline, work).await;
        done.unwrap_or_else(|| Err(OutboundError::TimedOut(endpoint.clone())))
    }
}
