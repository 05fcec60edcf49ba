//! TLS to PostgreSQL. Every mode that asks for it verifies the certificate and, unless the URL waives that, the host's name.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use outbound::{HostCheck, PrivateRoots, TrustedRoots};
use runtime::disk::RealDisk;
use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::aws_lc_rs::default_provider;
use tokio_postgres_rustls::MakeRustlsConnect;

/// The URL's choice of TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TlsChoice {
    /// Plain text.
    Off,
    /// With the authorities in this file, or else the system's.
    Verified(Option<PathBuf>),
    /// With the authorities in this file, whatever host the certificate names.
    AnyHost(PathBuf),
}

/// No connector could be built.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The named file, or the system, has no usable authorities.
    #[error("PostgreSQL's sslrootcert={0} cannot be used: {1}")]
    Authorities(String, io::Error),
    /// The TLS library refused its settings.
    #[error("TLS cannot be set up: {0}")]
    Setup(rustls::Error),
}

impl TlsChoice {
    /// Reads the authorities.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn connector(&self) -> Result<MakeRustlsConnect, TlsError> {
        let verifier: Arc<dyn ServerCertVerifier> = match self {
            Self::Off => Arc::new(TrustedRoots::empty()),
            Self::Verified(None) => Arc::new(read_roots(None)?),
            Self::Verified(Some(file)) => Arc::new(PrivateRoots {
                roots: read_roots(Some(file))?,
                host_check: HostCheck::Required,
            }),
            Self::AnyHost(file) => Arc::new(PrivateRoots {
                roots: read_roots(Some(file))?,
                host_check: HostCheck::Skipped,
            }),
        };
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(TlsError::Setup)?;
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
        Ok(MakeRustlsConnect::new(builder.with_no_client_auth()))
    }
}

fn read_roots(file: Option<&Path>) -> Result<TrustedRoots, TlsError> {
    TrustedRoots::file_or_system(&RealDisk, file).map_err(|error| {
        let source = file.map_or("system".into(), Path::to_string_lossy);
        TlsError::Authorities(source.into_owned(), error)
    })
}
