//! TLS to PostgreSQL. Every mode that asks for it verifies the certificate and the host's name.

use std::path::PathBuf;
use std::sync::Arc;

use kv::KvError;
use outbound::TrustedRoots;
use runtime::disk::RealDisk;
use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use tokio_postgres_rustls::MakeRustlsConnect;

/// The URL's choice of TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TlsChoice {
    Off,
    /// With the authorities in this file, or else the system's.
    Verified(Option<PathBuf>),
}

impl TlsChoice {
    /// Reads the authorities.
    pub(super) fn connector(&self) -> Result<MakeRustlsConnect, KvError> {
        let roots = match self {
            Self::Off => TrustedRoots::empty(),
            Self::Verified(file) => TrustedRoots::file_or_system(&RealDisk, file.as_deref())
                .map_err(|error| {
                    let source =
                        file.as_ref().map_or("system".into(), |file| file.to_string_lossy());
                    KvError::Unavailable(format!(
                        "PostgreSQL's sslrootcert={source} cannot be used: {error}"
                    ))
                })?,
        };
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| KvError::Unavailable(format!("TLS cannot be set up: {error}")))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(roots));
        Ok(MakeRustlsConnect::new(builder.with_no_client_auth()))
    }
}
