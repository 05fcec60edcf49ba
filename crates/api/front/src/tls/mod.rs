//! The certificates of the TLS listeners: where they come from, which one a client gets, and how they are replaced.
//!
//! [`Tls::load`] only reads, so it can run before the process owns its metadata directory. [`Tls::start`] writes, and returns the
//! workers that keep the certificates current. A new certificate applies to later handshakes; open connections stay.
//! Not here: handshakes and HTTP/2 (`listener`), and TLS between nodes (crate `net`).

mod acme;
mod certificate;
mod error;
mod files;
mod reload;
mod resolver;
mod self_signed;
#[cfg(test)]
mod tests;
mod validity;

use std::path::PathBuf;
use std::sync::Arc;

use runtime::disk::Disk;
use runtime::{Clock, Worker};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::{Ticketer, default_provider};
use rustls::version::{TLS12, TLS13};

use acme::Acme;
pub use acme::AcmeOptions;
pub use error::TlsError;
pub use files::OwnFiles;
use files::SmallFiles;
use reload::FileReload;
pub use reload::PemFiles;
use resolver::{ACME_PROTOCOL, Resolver, Source};
pub use resolver::{ServedCertificate, ServedCertificates};
use self_signed::SelfSigned;
pub use validity::{ValidityPeriod, ValidityState};

/// Where the certificates come from. The sources can be combined.
#[derive(Clone, Debug)]
pub struct TlsOptions {
    /// The operator's certificates. The first is the default.
    pub files: Vec<PemFiles>,
    /// A certificate from an ACME CA.
    pub acme: Option<AcmeOptions>,
    /// The DNS names and IP addresses of a self-signed certificate; empty for none.
    pub self_signed_names: Vec<String>,
    /// The directory for the keys and certificates that this process makes.
    pub directory: PathBuf,
}

/// Which version of HTTP a client gets when it offers both. A client that offers one gets that one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreferredHttp {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2.
    Http2,
}

/// TLS for all listeners of a process.
pub struct Tls {
    config: ServerConfig,
    served: ServedCertificates,
    reload: Option<FileReload>,
    self_signed: Option<SelfSigned>,
    acme: Option<Acme>,
}

/// What the sources of certificates share.
#[derive(Clone)]
struct Shared {
    resolver: Arc<Resolver>,
    files: SmallFiles,
    clock: Arc<dyn Clock>,
}

impl Tls {
    /// Reads the operator's certificates and those of earlier starts. Writes nothing.
    ///
    /// # Errors
    /// When a file that the operator named is missing or unusable, or a stored file cannot be read.
    pub async fn load(
        options: TlsOptions,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, TlsError> {
        Self::load_from(options, disk.clone(), Arc::new(disk), clock).await
    }

    /// As [`Self::load`], with the files of [`TlsOptions::directory`] in `own`.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub async fn load_from(
        options: TlsOptions,
        disk: Arc<dyn Disk>,
        own: Arc<dyn OwnFiles>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, TlsError> {
        let TlsOptions { files, acme, self_signed_names: names, directory } = options;
        let resolver = Arc::new(Resolver::default());
        let config = base_config(resolver.clone())?;
        let shared = Shared { resolver, files: SmallFiles::new(disk, own, clock.clone()), clock };
        let served = ServedCertificates(shared.resolver.clone());
        let mut tls = Self { config, served, reload: None, self_signed: None, acme: None };
        if !files.is_empty() {
            tls.reload = Some(FileReload::load(files, shared.clone()).await?);
        }
        if let Some(acme) = acme {
            tls.acme = Some(Acme::load(acme, &directory, shared.clone()).await?);
        }
        if !names.is_empty() {
            tls.self_signed = Some(SelfSigned::load(names, directory, shared).await?);
        }
        Ok(tls)
    }

    /// Until [`Self::load_own`], shows a certificate that no client trusts, if there is no other. The keys of earlier starts
    /// may still be encrypted, and a probe that verifies nothing must reach the process meanwhile.
    ///
    /// # Errors
    /// When the library makes no certificate.
    pub fn use_stand_in(&self) -> Result<(), TlsError> {
        let made = rcgen::generate_simple_self_signed(["locked.invalid".to_owned()])?;
        let pem = made.signing_key.serialize_pem() + &made.cert.pem();
        let certificate =
            certificate::Certificate::parse_bundle("stand-in".as_ref(), pem.as_bytes())?;
        *self.served.0.stand_in.write() = Some(certificate.key);
        Ok(())
    }

    /// Reads the certificates of earlier starts again, and drops the stand-in.
    ///
    /// # Errors
    /// When a stored file cannot be read.
    pub async fn load_own(&self) -> Result<(), TlsError> {
        if let Some(acme) = &self.acme {
            acme.install_stored().await?;
        }
        if let Some(self_signed) = &self.self_signed {
            self_signed.install_stored().await?;
        }
        self.served.0.stand_in.write().take();
        Ok(())
    }

    /// The configuration for a [`Listener`](crate::Listener).
    pub fn server_config(&self, preferred: PreferredHttp) -> Arc<ServerConfig> {
        let protocols = match preferred {
            PreferredHttp::Http1 => ["http/1.1", "h2", "http/1.0"],
            PreferredHttp::Http2 => ["h2", "http/1.1", "http/1.0"],
        };
        let mut config = self.config.clone();
        config.alpn_protocols = protocols.map(Vec::from).to_vec();
        config.alpn_protocols.extend(self.acme.is_some().then(|| ACME_PROTOCOL.to_vec()));
        Arc::new(config)
    }

    /// The certificates in use, now and later.
    pub fn certificates(&self) -> ServedCertificates {
        self.served.clone()
    }

    /// The file that clients must trust to accept the self-signed certificate, if there is one.
    pub fn self_signed_ca_file(&self) -> Option<PathBuf> {
        self.self_signed.as_ref().map(SelfSigned::ca_file)
    }

    /// Makes the self-signed certificate if it is missing, and binds the HTTP-01 listener. Does not wait for an ACME CA.
    /// The caller runs the returned workers once the listeners are bound.
    ///
    /// # Errors
    /// When a file cannot be written, or the address for HTTP-01 cannot be used.
    pub async fn start(&self) -> Result<Vec<Box<dyn Worker>>, TlsError> {
        let mut workers: Vec<Box<dyn Worker>> = Vec::new();
        if let Some(reload) = &self.reload {
            workers.push(Box::new(reload.clone()));
        }
        if let Some(self_signed) = &self.self_signed {
            self_signed.ensure().await?;
            workers.push(Box::new(self_signed.clone()));
        }
        if let Some(acme) = &self.acme {
            workers.push(Box::new(acme.clone().start().await?));
        }
        Ok(workers)
    }
}

fn base_config(resolver: Arc<Resolver>) -> Result<ServerConfig, TlsError> {
    let mut config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_protocol_versions(&[&TLS13, &TLS12])?
        .with_no_client_auth()
        .with_cert_resolver(resolver);
    config.ticketer = Ticketer::new()?;
    Ok(config)
}
