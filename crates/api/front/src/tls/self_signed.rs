//! A certificate without an outside CA: a private CA that is made once, and a server certificate that this CA signs.
//!
//! Clients trust the CA, so they keep working when the server certificate is reissued for other names or a later expiry. One
//! certificate in both roles would not do: rustls refuses a CA as a server's certificate.

use std::path::PathBuf;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use runtime::{Progress, Worker};
use time::OffsetDateTime;

use super::certificate::Certificate;
use super::{Shared, Source, TlsError};

/// The CA's certificate alone, for clients.
const CA_FILE: &str = "ca.pem";
/// The CA's certificate and key.
const CA_KEY_FILE: &str = "ca-key.pem";
/// The server's chain and key.
const SERVER_FILE: &str = "self-signed-key.pem";

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The clock may be corrected at any time, and a certificate of the wrong time shuts every client out.
const CHECK_EVERY: Duration = Duration::from_secs(60);
const CA_DAYS: u32 = 30 * 365;
/// Apple's systems refuse a server certificate that lasts more than 825 days.
const SERVER_DAYS: u32 = 365;

/// The self-signed certificate, and the worker that renews it.
#[derive(Clone)]
pub(super) struct SelfSigned {
    names: Vec<String>,
    directory: PathBuf,
    pub(super) shared: Shared,
}

/// The private CA. Not `Debug`: it holds the key.
struct PrivateCa {
    certificate_pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl SelfSigned {
    /// Installs the certificate of an earlier start. [`Self::ensure`] replaces one that is missing or damaged.
    pub(super) async fn load(
        names: Vec<String>,
        directory: PathBuf,
        shared: Shared,
    ) -> Result<Self, TlsError> {
        let own = Self { names, directory, shared };
        own.install_stored().await?;
        Ok(own)
    }

    pub(super) async fn install_stored(&self) -> Result<(), TlsError> {
        let path = self.directory.join(SERVER_FILE);
        let stored = self.shared.files.read_if_exists(&path).await?;
        if let Some(Ok(certificate)) = stored.map(|pem| Certificate::parse_bundle(&path, &pem)) {
            self.shared.resolver.set(Source::SelfSigned, certificate);
        }
        Ok(())
    }

    pub(super) fn ca_file(&self) -> PathBuf {
        self.directory.join(CA_FILE)
    }

    /// Makes the CA if there is none, and extends it in its last year. Issues a certificate unless the stored one is current and lists all names.
    pub(super) async fn ensure(&self) -> Result<(), TlsError> {
        let Shared { files, resolver, clock } = &self.shared;
        let (ca, now) = (self.private_ca().await?, clock.now());
        let ca_pem = ca.certificate_pem.as_bytes();
        if files.read_if_exists(&self.ca_file()).await?.as_deref() != Some(ca_pem) {
            files.replace(&self.ca_file(), ca_pem).await?;
        }
        let path = self.directory.join(SERVER_FILE);
        let stored = files.read_if_exists(&path).await?.filter(|pem| pem.ends_with(ca_pem));
        let stored = stored.and_then(|pem| Certificate::parse_bundle(&path, &pem).ok());
        let current = stored.filter(|stored| {
            let lists_all = self.names.iter().all(|name| stored.lists(name));
            lists_all && stored.is_valid_at(now) && !stored.until_renewal(now).is_zero()
        });
        let certificate = match current {
            Some(current) => current,
            None => {
                let pem = self.issue(&ca)?;
                files.replace(&path, pem.as_bytes()).await?;
                tracing::info!(names = self.names.join(","), "made a self-signed TLS certificate");
                Certificate::parse_bundle(&path, pem.as_bytes())?
            }
        };
        resolver.set(Source::SelfSigned, certificate);
        Ok(())
    }

    async fn private_ca(&self) -> Result<PrivateCa, TlsError> {
        let path = self.directory.join(CA_KEY_FILE);
        let stored = self.shared.files.read_if_exists(&path).await?;
        let key = match stored {
            None => KeyPair::generate()?,
            Some(stored) => {
                let pem = String::from_utf8(stored).unwrap_or_default();
                let damaged = || TlsError::DamagedCa(path.clone());
                let ca = parse_ca(&pem).ok_or_else(damaged)?;
                let end = Certificate::parse_bundle(&path, pem.as_bytes())?.validity.not_after;
                let remaining_s = end.seconds().saturating_sub(self.shared.clock.now().seconds());
                if remaining_s > (DAY * SERVER_DAYS).as_secs() {
                    return Ok(ca);
                }
                // With the same key and name, a client's old copy works until it expires.
                tracing::warn!("the private CA is renewed: give clients the new {CA_FILE}");
                KeyPair::from_pem(&pem).map_err(|_| damaged())?
            }
        };
        let pem = self.make_ca(&key)?;
        self.shared.files.replace(&path, pem.as_bytes()).await?;
        parse_ca(&pem).ok_or(TlsError::DamagedCa(path))
    }

    /// The key, then the certificate, as PEM.
    fn make_ca(&self, key: &KeyPair) -> Result<String, rcgen::Error> {
        // Clients find a CA by its name, and may trust those of several servers.
        let tail: Vec<u8> = key.public_key_raw().iter().rev().take(6).copied().collect();
        let suffix = types::hex::encode(&tail);
        let mut params = self.params(&format!("Undercroft CA {suffix}"), Vec::new(), CA_DAYS)?;
        // A clock that is ahead now must not make a CA that is useless once the clock is right.
        params.not_before = OffsetDateTime::UNIX_EPOCH;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(key.serialize_pem() + &params.self_signed(key)?.pem())
    }

    /// The key, then the chain, as PEM. OpenSSL's strict mode requires the key usages and the key identifiers.
    fn issue(&self, ca: &PrivateCa) -> Result<String, rcgen::Error> {
        let key = KeyPair::generate()?;
        let mut params = self.params("Undercroft", self.names.clone(), SERVER_DAYS)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &ca.issuer)?;
        Ok([key.serialize_pem(), certificate.pem(), ca.certificate_pem.clone()].concat())
    }

    fn params(
        &self,
        common_name: &str,
        names: Vec<String>,
        days: u32,
    ) -> Result<CertificateParams, rcgen::Error> {
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, common_name);
        let now = Duration::from_secs(self.shared.clock.now().seconds());
        // A client's clock may be behind.
        params.not_before = OffsetDateTime::UNIX_EPOCH + now - DAY;
        params.not_after = params.not_before + DAY * days;
        Ok(params)
    }
}

fn parse_ca(pem: &str) -> Option<PrivateCa> {
    let (key, certificate) = pem.split_at_checked(pem.find("-----BEGIN CERTIFICATE-----")?)?;
    let issuer = Issuer::from_ca_cert_pem(certificate, KeyPair::from_pem(key).ok()?).ok()?;
    Some(PrivateCa { certificate_pem: certificate.to_owned(), issuer })
}

#[async_trait::async_trait]
impl Worker for SelfSigned {
    fn name(&self) -> &'static str {
        "tls-self-signed"
    }

    fn about(&self) -> &'static str {
        "Renews the self-signed TLS certificate before it expires."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.ensure().await.map_err(|error| error.to_string())?;
        Ok(Progress::Idle(CHECK_EVERY))
    }
}
